#!/bin/sh
# Puts the package's settings for the kernel and for network managers into effect without a reboot.
#
# firewalld is not reloaded, because it would lose its runtime rules.

sed -n 's/^-\(.*\) = /\1 /p' "${1:-/usr/lib/sysctl.d/20-weave.conf}" | tr . / | while read -r name limit; do
    # A higher limit stays. Containers lack these files.
    if [ -w "/proc/sys/$name" ] && [ "$(cat "/proc/sys/$name")" -lt "$limit" ]; then
        echo "$limit" >"/proc/sys/$name"
    fi
done
if [ -d /run/systemd/system ]; then
    systemctl --quiet is-active systemd-networkd.service && networkctl reload
    systemctl --quiet is-active NetworkManager.service && nmcli general reload conf
    # The running weaved forwards while the new one derives the key of the password, with the settings of the unit.
    # The type makes systemd-run wait; --wait would need D-Bus.
    # shellcheck disable=SC2016 # systemd expands the variable
    systemctl --quiet is-active weaved.service && systemd-run --quiet --service-type=oneshot --collect \
        --property=EnvironmentFile=-/etc/weave/weaved.env \
        --setenv=CREDENTIALS_DIRECTORY=/run/credentials/weaved.service /usr/bin/weaved --prepare '$WEAVED_FLAGS'
fi
exit 0
