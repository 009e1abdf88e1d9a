#!/bin/sh
# Creates vmlinuz, modules/ and initramfs in directory $2 from the unpacked kernel package in directory $1.
#
# The initramfs mounts the files of this machine, which QEMU shares by 9P, and starts the program of `init=`.
set -eu
tree=$1
result=$2
files=$result/files
# Since Debian 13, packages have no files in /lib.
[ -e "$tree/lib" ] || ln -s usr/lib "$tree/lib"
version=$(ls "$tree/lib/modules")
mkdir -p "$files/bin" "$files/modules" "$files/root" "$files/proc"

cat >"$files/init" <<'INIT'
#!/bin/busybox sh
busybox mount -t proc proc /proc
for word in $(busybox cat /proc/cmdline); do
    case $word in init=*) init=${word#init=} ;; esac
done
for module in /modules/*; do busybox insmod "$module"; done
busybox mount -t 9p -o trans=virtio,version=9p2000.L,msize=524288,cache=loose root /root
busybox mount -t devtmpfs dev /root/dev
exec busybox switch_root /root "$init"
INIT
chmod 755 "$files/init"
cp "$(command -v busybox)" "$files/bin/busybox"

# depmod would spend most of its time on drivers of hardware that the guest does not have.
(
    cd "$tree/lib/modules/$version/kernel"
    find drivers -mindepth 1 -maxdepth 1 ! -name virtio ! -name net ! -name block -exec rm -r {} +
    rm -rf sound drivers/net/ethernet drivers/net/wireless
)
depmod --basedir "$tree" "$version"
number=10
for module in virtio_pci 9pnet_virtio 9p; do
    modprobe --dirname "$tree" --set-version "$version" --show-depends "$module"
done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
    number=$((number + 1))
    # The busybox of the initramfs loads only uncompressed modules.
    case $module in
        *.xz) xz --decompress --stdout "$module" ;;
        *.zst) zstd --quiet --decompress --stdout "$module" ;;
        *) cat "$module" ;;
    esac >"$files/modules/$number.ko"
done

(cd "$files" && find . | cpio --quiet --create --format=newc) | gzip -1 >"$result/initramfs"
rm -r "$files"
image=$tree/lib/modules/$version/vmlinuz
[ -f "$image" ] || image=$tree/boot/vmlinuz-$version
mv "$(readlink -f "$image")" "$result/vmlinuz"
mkdir "$result/modules"
mv "$tree/lib/modules/$version" "$result/modules/"
