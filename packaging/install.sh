#!/bin/sh
# Installs weaved, weavectl, weave-docker and weave-cni from this directory, or removes them with --uninstall.
set -eu
umask 022

case "$*" in
"" | --uninstall) ;;
*)
    echo "usage: install.sh [--uninstall]" >&2
    exit 2
    ;;
esac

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
    else
        weavectl stop 2>/dev/null || true
    fi
    # The links of `weavectl cni install` would lead nowhere, and fail each container of containerd or podman.
    if [ "$(readlink /opt/cni/bin/weave-cni)" = /usr/bin/weave-cni ]; then
        weavectl cni uninstall || true
    fi
    find usr -type f -o -type l | while read -r file; do rm -f "/$file"; done
    find usr -depth -type d -path '*/weave*' | while read -r directory; do
        # Only an empty one: it may be gone already, or have files of the operator.
        rmdir "/$directory" 2>/dev/null || true
    done
    has_systemd && systemctl daemon-reload
    echo "Removed. The state is still in /var/lib/weave and /etc/weave."
    exit 0
fi

# File by file: the unpacked modes follow the umask of a user, and the directories of the system must stay as they are.
find usr -type f -perm -100 | while read -r file; do install -D -m 755 "$file" "/$file"; done
find usr -type f ! -perm -100 | while read -r file; do install -D -m 644 "$file" "/$file"; done
find usr -type l | while read -r link; do ln -sfn "$(readlink "$link")" "/$link"; done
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
