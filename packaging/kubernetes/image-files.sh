#!/bin/sh
# Fills a directory with the files of the image weave-kube: our programs, and this Debian's nft and iptables.
#
# usage: image-files.sh PROGRAMS DIRECTORY
set -eu
programs=$1
root=$2
mkdir -p "$root/usr/bin" "$root/usr/sbin" "$root/usr/lib" "$root/usr/lib64" "$root/usr/share/doc" "$root/etc" \
    "$root/run" "$root/var" "$root/home/weave"
for directory in bin sbin lib lib64; do ln -s "usr/$directory" "$root/$directory"; done
# containerd says /var/run/netns.
ln -s ../run "$root/var/run"

for program in weaved weavectl weave-cni weave-kube; do
    install -m 755 "$programs/$program" "$root/usr/bin/"
done
# The second is the place in Weave Net's image.
ln -s weavectl "$root/usr/bin/weave"
ln -s /usr/bin/weavectl "$root/home/weave/weave"

# Prints the libraries of programs; nothing for a static one
libraries() { ldd "$@" 2>/dev/null | sed -n 's,^[[:space:]].*[[:space:]]\(/[^ ]*\) (.*,\1,p; s,^[[:space:]]*\(/[^ ]*\) (.*,\1,p'; }

tools="/usr/sbin/nft /usr/sbin/xtables-nft-multi /usr/sbin/xtables-legacy-multi $(echo /usr/lib/*/xtables/*.so)"
# shellcheck disable=SC2086 # no path has a space
files=$(printf '%s\n' $tools $(libraries $tools "$root"/usr/bin/*) | sort -u)
for file in $files; do
    mkdir -p "$root$(dirname "$file")/"
    case $file in
        */xtables/*) cp --no-dereference "$file" "$root$file" ;;
        *) cp "$file" "$root$file" ;;
    esac
done
for family in iptables ip6tables; do
    for action in "" -save -restore; do
        ln -s xtables-nft-multi "$root/usr/sbin/$family$action"
        ln -s xtables-legacy-multi "$root/usr/sbin/$family-legacy$action"
    done
done

# Licenses, and the versions whose sources Debian has
for package in $(for file in $files; do
    case $file in */xtables/*) ;; *) echo "*/$(basename "$(readlink -f "$file")")" ;; esac
done | (set -f; xargs dpkg-query --search 2>/dev/null) | sed -n 's/^\([a-z0-9.+-]*\)\(:[a-z0-9]*\)\{0,1\}: .*/\1/p' | sort -u); do
    [ ! -e "/usr/share/doc/$package/copyright" ] || cp "/usr/share/doc/$package/copyright" "$root/usr/share/doc/$package"
    dpkg-query --show "$package"
done >"$root/usr/share/doc/packages"
chmod -R go=u,go-w "$root"
