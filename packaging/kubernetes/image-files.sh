#!/bin/sh
# Fills a directory with the files of the image weave-kube: our programs, and Debian's nft and iptables.
#
# usage: image-files.sh PROGRAMS DIRECTORY [PACKAGES]
#
# PACKAGES is a directory of .deb files for the architecture of the programs. Without it, the image gets the tools of
# this machine, and no licenses.
set -eu
programs=$1
root=$2
packages=${3:-}
mkdir -p "$root/usr/bin" "$root/usr/sbin" "$root/usr/lib" "$root/usr/lib64" "$root/etc" "$root/run" "$root/var" \
    "$root/home/weave"
for directory in bin sbin lib lib64; do ln -s "usr/$directory" "$root/$directory"; done
# containerd says /var/run/netns.
ln -s ../run "$root/var/run"

for program in weaved weavectl weave-cni weave-kube; do
    install -m 755 "$programs/$program" "$root/usr/bin/"
done
# The second is the place in Weave Net's image.
ln -s weavectl "$root/usr/bin/weave"
ln -s /usr/bin/weavectl "$root/home/weave/weave"

system=
if [ -n "$packages" ]; then
    system=$(mktemp --directory)
    trap 'rm -rf "$system"' EXIT
    for package in "$packages"/*.deb; do dpkg-deb --vextract "$package" "$system" >"$package.files"; done
fi
extensions=$(cd "$system/" && echo usr/lib/*/xtables)
libraries=$(dirname "$extensions")
mkdir -p "$root/$libraries"
cp -R "$system/$extensions" "$root/$libraries/"
for tool in nft xtables-nft-multi xtables-legacy-multi; do cp "$system/usr/sbin/$tool" "$root/usr/sbin/"; done
for family in iptables ip6tables; do
    for action in "" -save -restore; do
        ln -s xtables-nft-multi "$root/usr/sbin/$family$action"
        ln -s xtables-legacy-multi "$root/usr/sbin/$family-legacy$action"
    done
done

# Copies the libraries that these files need; unlike ldd, readelf understands every architecture
copy_libraries() {
    for name in $(LC_ALL=C readelf --dynamic "$@" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p' | sort -u); do
        [ ! -e "$root/$libraries/$name" ] || continue
        library=$system/$libraries/$name
        [ -e "$library" ] || library=$system/${libraries#usr/}/$name
        cp "$library" "$root/$libraries/"
        copy_libraries "$library"
    done
}
copy_libraries "$root"/usr/bin/* "$root"/usr/sbin/* "$root/$extensions"/*.so
loader=$(LC_ALL=C readelf --program-headers "$root/usr/sbin/nft" | sed -n 's/.*interpreter: \(.*\)\]/\1/p')
ln -s "/$libraries/$(basename "$loader")" "$root$loader"

# Records each package of which the image has a file, where scanners of images look for it
record_packages() {
    mkdir -p "$root/var/lib/dpkg/status.d" "$root/usr/share/doc"
    cp -R "$system/usr/share/common-licenses" "$root/usr/share/"
    cp "$system/usr/lib/os-release" "$root/etc/"
    find "$root/usr/sbin" "$root/$libraries" -type f -printf '/%f$\n' >"$system/copied"
    for package in "$packages"/*.deb; do
        grep --quiet --file "$system/copied" "$package.files" || continue
        name=$(dpkg-deb --field "$package" Package)
        dpkg-deb --field "$package" >"$root/var/lib/dpkg/status.d/$name"
        install -D -m 644 "$system/usr/share/doc/$name/copyright" "$root/usr/share/doc/$name/copyright"
    done
}
[ -z "$packages" ] || record_packages
chmod -R go=u,go-w "$root"
