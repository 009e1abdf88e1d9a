Name: weave
Version: @VERSION@
Release: 1
Summary: Layer-2 network for containers on many hosts
License: Apache-2.0
Requires: iptables, kmod, nftables, systemd
AutoReqProv: no

%description
weaved connects the containers of many hosts to one Ethernet network. It
programs VXLAN flows into the Open vSwitch datapath of the kernel, and falls
back to encrypted UDP in user space. Hosts exchange membership, addresses and
names by gossip: there is no central store.

%install
cp -a @TREE@/. %{buildroot}

%files
%dir /etc/weave
@CONFIGURATION@
/usr/bin/*
/usr/lib/NetworkManager/conf.d/*
/usr/lib/firewalld/*/*.xml
/usr/lib/sysctl.d/*
/usr/lib/systemd/network/*
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/lib/tmpfiles.d/*
/usr/lib/weave
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/vendor-completions/*
%doc /usr/share/doc/weave
%doc /usr/share/man/man8/*

%post
systemd-sysusers weave.conf
/usr/lib/weave/configure-host
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    if [ "$1" -gt 1 ]; then
        # An upgrade: the kernel forwards frames meanwhile.
        systemctl try-restart weaved.service weave-docker.service
    fi
fi

%preun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now weave-docker.service weaved.service
elif [ "$1" -eq 0 ]; then
    weavectl stop 2>/dev/null || true
fi
if [ "$1" -eq 0 ] && [ "$(readlink /opt/cni/bin/weave-cni)" = /usr/bin/weave-cni ]; then
    weavectl cni uninstall || true
fi

%postun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload
fi
