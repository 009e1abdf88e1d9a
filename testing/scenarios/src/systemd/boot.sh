#!/bin/sh
# Boots systemd as the first process of separate namespaces.
#
# usage: boot.sh DIRECTORY outside CGROUP, in a separate mount namespace. DIRECTORY has the programs in bin, the
# units in units, and the persistent disk. systemd sees only /usr and the files listed here of this machine; all
# other directories are in memory.
set -eu
directory=$1

if [ "${2-}" != inside ]; then
    # Root of systemd's cgroups.
    mkdir -p "$directory/cgroup"
    mount -t cgroup2 cgroup2 "$directory/cgroup"
    mkdir "$directory/cgroup/$3"
    echo $$ >"$directory/cgroup/$3/cgroup.procs"
    exec unshare --cgroup --pid --fork --kill-child -- sh "$0" "$directory" inside
fi

umount "$directory/cgroup"
mount -t proc proc /proc
mount -t cgroup2 cgroup2 /sys/fs/cgroup

new=$directory/new
mkdir -p "$new" "$directory/disk"
mount -t tmpfs -o mode=755 memory "$new"
cd "$new"
mkdir -p bin empty run/bin run/netns
# As a kernel that has booted.
cat /proc/sys/kernel/random/uuid >boot_id
mount --bind boot_id /proc/sys/kernel/random/boot_id

disk=$directory/disk
# The unit expects weaved in this directory, together with links to the machine's own programs.
mount --bind /usr/bin run/bin
find /usr/bin -mindepth 1 -maxdepth 1 -printf '/run/bin/%f\n' | xargs ln -s -t bin --
cp "$directory"/bin/* bin

if [ ! -d "$disk/etc" ]; then
    mkdir -p "$disk/etc/systemd/system" "$disk/var/lib" "$disk/var/log"
    for kept in alternatives group ld.so.cache ld.so.conf ld.so.conf.d manpath.config nsswitch.conf passwd; do
        [ ! -e "/etc/$kept" ] || cp -a "/etc/$kept" "$disk/etc"
    done
    # Without a machine id, systemd assumes a first boot.
    tr -d - </proc/sys/kernel/random/uuid >"$disk/etc/machine-id"
    cp "$directory"/units/* "$disk/etc/systemd/system"
fi

# Start only explicitly requested units of the machine.
for asked in /lib/systemd/system/*.wants /lib/systemd/system/*.requires /lib/systemd/system-generators; do
    [ ! -d "$asked" ] || mount --bind empty "$asked"
done
mount --rbind /run/netns run/netns
for place in etc var/lib var/log; do
    mount --bind "$disk/$place" "/$place"
done
mount --rbind run /run
mount --bind bin /usr/bin
# As on a real host: systemd first mounts the credentials of a unit in another directory.
mount --make-rshared /
cd /
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin container=lab \
    /lib/systemd/systemd --system --unit=lab.target --show-status=0 --log-target=null
