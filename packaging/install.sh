#!/bin/sh
# Installs weaved, weavectl, weave-docker and weave-cni from this directory, or removes them with --uninstall.
set -eu

if [ "$(id -u)" -ne 0 ]; then
    echo "install.sh: run as root" >&2
    exit 1
fi
cd "$(dirname "$0")"

has_systemd() {
    [ -d /run/systemd/system ]
}

if [ "${1:-}" = --uninstall ]; then
    if has_systemd; then
        systemctl disable --now weave-docker.service weaved.service 2>/dev/null || true
    fi
    # The links of `weavectl cni install` would lead nowhere, and fail each container of containerd or podman.
    if [ "$(readlink /opt/cni/bin/weave-cni)" = /usr/bin/weave-cni ]; then
        weavectl cni uninstall || true
    fi
    find usr -type f -o -type l | while read -r file; do rm -f "/$file"; done
    find usr -depth -type d -path '*/weave*' | while read -r directory; do rmdir "/$directory"; done
    has_systemd && systemctl daemon-reload
    echo "Removed. The state is still in /var/lib/weave and /etc/weave."
    exit 0
fi

tar -C usr -cf - . | tar -C /usr --no-same-owner -xf -
find etc -type f | while read -r file; do [ -e "/$file" ] || install -D -m 644 "$file" "/$file"; done
/usr/lib/weave/configure-host
if command -v systemd-sysusers >/dev/null; then
    systemd-sysusers weave.conf
else
    getent group weave >/dev/null || groupadd --system weave
fi
if has_systemd; then
    systemctl daemon-reload
    systemctl try-restart weaved.service weave-docker.service
fi
echo "Installed. Next: weavectl launch [HOST]"
