# Boots a node in namespaces of its own: the usual paths, containerd, kube-proxy and kubelet.
#
# variables: NODE, ADDRESS, PROXY (mode of kube-proxy), CLUSTER (its files), TOOLS, RUNTIME (directory of containerd),
# DISK (what outlasts a reboot), LOGS, PROFILE, POD_RANGE, DNS_SERVICE, ADDRESSES (of both versions of IP)
PATH=/run/bin:$RUNTIME:$TOOLS/bin:$PATH
if [ ! -d "$DISK/etc" ]; then
    mkdir -p "$DISK/lib" "$DISK/opt/cni/bin"
    cp -a /etc "$DISK/etc"
    rm -rf "$DISK/etc/cni" "$DISK/etc/weave" "$DISK/etc/resolv.conf" "$DISK/etc/machine-id"
    : >"$DISK/etc/resolv.conf"
    openssl rand -hex 16 >"$DISK/etc/machine-id"
    # Without the plugin loopback, which weave-kube has to bring.
    cp "$TOOLS/plugins/usr/lib/cni/portmap" "$TOOLS/plugins/usr/lib/cni/bandwidth" "$DISK/opt/cni/bin/"
    if [ "$PROFILE" = K3s ]; then
        mkdir -p "$DISK/lib/rancher/k3s/data/cni"
        for plugin in portmap bandwidth; do
            mv "$DISK/opt/cni/bin/$plugin" "$DISK/lib/rancher/k3s/data/cni/"
            ln -s "/var/lib/rancher/k3s/data/cni/$plugin" "$DISK/opt/cni/bin/"
        done
    fi
fi
# The programs and the files of the cluster may be in one of these.
for kept in "$TOOLS" "$CLUSTER"; do
    case $kept in /var/lib/* | /opt/*) echo "a node hides $kept; build in another directory" >&2 && false ;; esac
done
mount --bind "$DISK/etc" /etc
mount --bind "$DISK/lib" /var/lib
mount --bind "$DISK/opt" /opt
mount -t tmpfs memory /var/log
mount -t tmpfs memory /run/netns

# kubelet would write these sysctls, which belong to the whole machine.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
# kubelet does not start without the speed of the CPU, which User Mode Linux does not tell.
if ! grep -q MHz /proc/cpuinfo; then
    printf 'processor\t: 0\ncpu MHz\t\t: 2000.000\n' >/run/cpuinfo
    mount --bind /run/cpuinfo /proc/cpuinfo
fi
# As with systemd. No mount of a node reaches the machine.
mount --make-rshared /
# As on a node without Docker; a new namespace has it on.
[ ! -e /proc/sys/net/bridge ] || echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables

# The cgroups of the lab may have no controllers, so containers get no limits.
mkdir -p /run/bin
cat >/run/bin/runc <<'END'
#!/bin/sh
for word; do
    [ "${last:-}" != --bundle ] ||
        sed -Ei 's/,"(cpu|memory|unified)":\{[^}]*\}//g; s/,"hugepageLimits":\[[^]]*\]//' "$word/config.json"
    last=$word
done
exec /usr/sbin/runc "$@"
END
chmod +x /run/bin/runc
cat >/run/containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/busybox:lab"
disable_apparmor = true
restrict_oom_score_adj = true
cni = { bin_dir = "/opt/cni/bin", conf_dir = "/etc/cni/net.d" }
END
cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
evictionHard: {memory.available: "0%"}
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
nodeStatusUpdateFrequency: 2s
volumePluginDir: /run/flex
clusterDNS: [$DNS_SERVICE]
clusterDomain: cluster.local
END

# Runs a program, and again after its end
serve() {
    while :; do
        "$@" &
        echo $! >"/run/$1.pid"
        wait $! || sleep 1
    done >>"$LOGS/$1.log" 2>&1 </dev/null &
}

export TMPDIR=/run/tmp
echo 0 >/sys/fs/cgroup/programs/cgroup.procs
serve containerd --config /run/containerd.toml
# A scenario can change these, and end the program that has read them.
echo "$PROXY" >/run/proxy-mode
echo "$POD_RANGE" >/run/pod-range
echo "$ADDRESSES" >/run/node-address
: >/run/cloud-provider
proxy() {
    # A scenario can delay it after a boot, as a slow pull of its image does.
    while [ -e /etc/proxy-waits ]; do sleep 0.2; done
    pods=$(cat /run/pod-range)
    # The size of the conntrack table belongs to the whole machine.
    exec kube-proxy --kubeconfig "$CLUSTER/kubeconfig" --hostname-override "$NODE" --bind-address "$ADDRESS" \
        --proxy-mode "$(cat /run/proxy-mode)" ${pods:+--cluster-cidr "$pods"} \
        --conntrack-max-per-core 0 --oom-score-adj 0
}
serve proxy
until ctr version >/dev/null 2>&1; do sleep 0.2; done
if [ ! -e "$DISK/imported" ]; then
    for image in "$CLUSTER"/images/*; do ctr --namespace k8s.io image import "$image" >/dev/null; done
    : >"$DISK/imported"
fi
kubelet() {
    exec "$TOOLS/bin/kubelet" --config /run/kubelet.yaml --kubeconfig "$CLUSTER/kubeconfig" \
        --hostname-override "$NODE" --node-ip "$(cat /run/node-address)" --cloud-provider "$(cat /run/cloud-provider)"
}
serve kubelet
