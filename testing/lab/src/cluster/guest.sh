# Runs a node as a virtual machine with a stock kernel, in place of the host whose link it takes.
#
# variables: those of node.sh, and KERNEL (its directory), LEG (the host's device), ROUTER, COMMANDS (port of a shell)
prefix=$(ip -oneline -4 address show dev "$LEG" | awk '{ print $4 }')
ip address flush dev "$LEG"
ip link add switch up type bridge
ip tuntap add guest mode tap
for device in "$LEG" guest; do ip link set "$device" up master switch; done
[ ! -e /proc/sys/net/bridge ] || echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables

mkdir -p /lib/modules
cat >"$LOGS/init" <<END
#!/bin/sh -e
$(export -p)
mount -t proc proc /proc
mount --bind "$KERNEL/modules" /lib/modules
ln -s /proc/self/fd /dev/fd
ln -s /proc/self/fd/0 /dev/stdin
# The kernel loads the others on demand, also for weaved.
modprobe -a virtio_net overlay tun
mount -t 9p -o trans=virtio,version=9p2000.L logs "$LOGS"
mount -t tmpfs -o size=90% memory "$DISK"
mkdir "$DISK/cgroup"
mount -t tmpfs memory "$DISK/cgroup"
ip link set lo up
ip link set eth0 up
ip address add "$prefix" dev eth0
ip route add default via "$ROUTER"
sh "$LOGS/boot.sh" "$DISK" inside &
until [ -e "$DISK/booted" ]; do sleep 1; done
mkdir -p /run/netns
busybox nc -ll -p "$COMMANDS" -e sh &
sh -e "$LOGS/node.sh"
while :; do sleep 1000 & wait; done
END
chmod +x "$LOGS/init"
mkdir -p "$DISK"

processor="-accel tcg -cpu Westmere"
! grep -qw -e vmx -e svm /proc/cpuinfo || [ ! -e /dev/kvm ] || processor="-accel kvm -cpu max"
# shellcheck disable=SC2086 # several options
exec qemu-system-x86_64 -machine q35 -m 4G $processor -nodefaults -display none -no-reboot \
    -serial "file:$LOGS/console.log" \
    -virtfs local,path=/,mount_tag=root,security_model=passthrough,multidevs=remap,readonly=on \
    -virtfs "local,path=$LOGS,mount_tag=logs,security_model=passthrough" \
    -netdev tap,id=net,ifname=guest,script=no,downscript=no -device virtio-net-pci,netdev=net,romfile= \
    -kernel "$KERNEL/vmlinuz" -initrd "$KERNEL/initramfs" \
    -append "console=ttyS0 quiet panic=-1 mitigations=off norandmaps init_on_alloc=0 init=$LOGS/init"
