# Gives a node the devices, routes, rules and CNI files of flannel with VXLAN, whose images are in no package.
#
# variables: OWN (name of the node), NODES (a line for each: name, address, podCIDR), PLUGINS (the reference plugins),
# MASQUERADED (a condition for the packets that the old network masquerades)
echo "$NODES" | grep "^$OWN " | while read -r name address part; do
    ip link add flannel.1 address "02:fa:00:00:00:0${name#node}" mtu 1450 up \
        type vxlan id 1 local "$address" dstport 8472 nolearning
    ip address add "${part%/*}/32" dev flannel.1
    mkdir -p /etc/cni/net.d
    cp "$PLUGINS/bridge" "$PLUGINS/host-local" "$PLUGINS/loopback" "$PLUGINS/tuning" /opt/cni/bin/
    cat >/etc/cni/net.d/10-flannel.conflist <<END
{"cniVersion": "1.0.0", "name": "cbr0", "plugins": [
  {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true, "mtu": 1450,
   "ipam": {"type": "host-local", "subnet": "$part", "routes": [{"dst": "10.244.0.0/16"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}, {"type": "tuning"}]}
END
    rule="iptables --table nat --append POSTROUTING"
    $rule --source 10.244.0.0/16 --destination 10.244.0.0/16 --jump RETURN
    $rule ! --source 10.244.0.0/16 --destination "$part" --jump RETURN
    # shellcheck disable=SC2086 # several words
    $rule --source 10.244.0.0/16 $MASQUERADED --jump MASQUERADE
    $rule ! --source 10.244.0.0/16 --destination 10.244.0.0/16 --jump MASQUERADE
done
echo "$NODES" | grep -v "^$OWN " | while read -r name address part; do
    mac=02:fa:00:00:00:0${name#node}
    ip neighbor add "${part%/*}" lladdr "$mac" dev flannel.1
    bridge fdb add "$mac" dev flannel.1 dst "$address"
    ip route add "$part" via "${part%/*}" dev flannel.1 onlink
done
[ -e /proc/sys/net/bridge ] || modprobe br_netfilter
sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
