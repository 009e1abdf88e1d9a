#!/bin/sh
# Boots an installed system of any release, with systemd as the first process of separate namespaces.
#
# usage: boot_system.sh DIRECTORY SYSTEM outside CGROUP, in a separate mount namespace. The system stays unchanged:
# changes are in DIRECTORY/disk. DIRECTORY/files is /mnt on the host.
set -eu
directory=$1
system=$2

if [ "$3" = outside ]; then
    # Root of systemd's cgroups.
    mkdir -p "$directory/cgroup"
    mount -t cgroup2 cgroup2 "$directory/cgroup"
    mkdir "$directory/cgroup/$4"
    echo $$ >"$directory/cgroup/$4/cgroup.procs"
    exec unshare --cgroup --pid --fork --kill-child -- sh "$0" "$directory" "$system" inside
fi

umount "$directory/cgroup"
disk=$directory/disk
root=$directory/root
mkdir -p "$disk/changes" "$disk/overlay" "$root" "$directory/files"
mount -t overlay -o "lowerdir=$system,upperdir=$disk/changes,workdir=$disk/overlay" overlay "$root"
cd "$root"
if [ ! -s etc/machine-id ] || [ ! -e etc/systemd/system/lab.target ]; then
    # Without a machine id, systemd assumes a first boot.
    tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
    cp "$directory/units/lab.target" etc/systemd/system
    # dpkg starts this unit for a package with sysctls, and it would set those of the machine.
    ln -sf /dev/null etc/systemd/system/systemd-sysctl.service
    # For a system without a bus, on a disk that is an overlay itself.
    mkdir -p etc/docker
    echo '{"storage-driver": "vfs", "exec-opts": ["native.cgroupdriver=cgroupfs"]}' >etc/docker/daemon.json
    # If the kernel lacks the NAT support of the default iptables, use the legacy one.
    if ! { chroot . iptables -t nat -N probe && chroot . iptables -t nat -X probe; } 2>/dev/null; then
        chroot . update-alternatives --set iptables /usr/sbin/iptables-legacy
        chroot . update-alternatives --set ip6tables /usr/sbin/ip6tables-legacy
    fi
fi

mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount --rbind /dev dev
mount -t tmpfs -o mode=755 memory run
mkdir -p run/netns run/old run/empty
mount --rbind /run/netns run/netns
mount --bind "$directory/files" mnt
# Start only explicitly requested units: the kernel and its devices belong to the machine.
for asked in lib/systemd/system/*.wants lib/systemd/system/*.requires lib/systemd/system-generators; do
    [ ! -d "$asked" ] || mount --bind run/empty "$asked"
done
pivot_root . run/old
umount --lazy run/old
mount --make-rshared /
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin container=lab \
    /lib/systemd/systemd --system --unit=lab.target --show-status=0 --log-target=null
