# Builds User Mode Linux.
#
# arguments: ARCHIVE OPTIONS SCRATCH RESULT. RESULT gets the program `linux` and the directory `modules`.
archive=$1
options=$2
scratch=$3
result=$4

# Most of the archive is drivers for hardware. Their Kconfig files have to exist.
mkdir -p "$scratch"
tar --directory "$scratch" --strip-components=1 --extract --file "$archive" \
    --exclude='*/drivers/gpu/*.[ch]' --exclude='*/drivers/net/ethernet/*.[ch]' \
    --exclude='*/drivers/net/wireless/*.[ch]' --exclude='*/sound/soc/*.[ch]' --exclude='*/boot/dts/*.dts*' \
    --exclude='*.yaml' --exclude='*.rst'
cd "$scratch"

printf '%s\n' "$options" | sed 's/#.*//' | tr -s ' ' '\n' | sed '/^$/d; /=/!s/$/=y/; s/^?*/&CONFIG_/' >listed
tr -d '?' <listed >wanted
make --silent ARCH=um KCONFIG_ALLCONFIG=wanted allnoconfig
if grep '^CONFIG_' listed | grep --invert-match --line-regexp --fixed-strings --file .config; then
    echo "Linux $(make --silent ARCH=um kernelversion) does not take these options" >&2
    exit 1
fi

make --silent ARCH=um --jobs "$(nproc)" linux modules
make --silent ARCH=um INSTALL_MOD_PATH="$PWD/installed" modules_install
cp linux "$result/linux"
rm installed/lib/modules/*/build
mv installed/lib/modules "$result/modules"
