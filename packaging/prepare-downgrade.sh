#!/bin/sh
# Removes the settings with which release 0.5.0 would not start. It stops no container, and releases no address.
set -eu

for file in /etc/weave/weaved.env "${WEAVE_STATE_DIR:-/var/lib/weave}/launch.env"; do
    if [ -f "$file" ]; then
        sed -i -E '/^WEAVE(D|_KEPT|_FILE)_FLAGS=/ s/--(accelerator-nics=(on|off)|steering=requests) ?//g' "$file"
    fi
done
# An unknown key of weave.conf is only a warning there, but an unknown value is an error.
conf=/etc/weave/weave.conf
setting='^[[:space:]]*(export +)?WEAVE_STEERING *= *.?requests'
if [ -f $conf ] && grep -Eq "$setting" $conf; then
    sed -i --follow-symlinks -E "/$setting/ s/^/#/" $conf
    echo "$conf: WEAVE_STEERING=requests is a comment now, because release 0.5.0 does not know that value" >&2
fi
# Release 0.5.0 does not know the table that leads their lookups to weaved, and so never removes it.
if weavectl policy list -o json 2>/dev/null | grep -q '"weave.works/egress-domains"'; then
    echo "Release 0.5.0 allows nothing for policies that list domains. Their containers resolve no names until you" \
        "restart them." >&2
fi
# Earlier releases resolve the names of other hosts only as a container's name server. Without the file, a request would
# start a Docker that was stopped.
if [ -e /run/docker.pid ]; then
    # A container that has never started knows its networks only by their names.
    names=$(timeout 20 docker network ls --format '{{.Name}}' --filter driver=weave |
        xargs -d '\n' -I{} timeout 20 docker ps --all --quiet --filter network={} | sort -u |
        xargs -r timeout 20 docker inspect --format '{{if not .HostConfig.Dns}}{{slice .Name 1}}{{end}}' | xargs)
    if [ -n "$names" ]; then
        echo "Under an earlier release, these containers resolve no names of other hosts until you create them again:" \
            "$names" >&2
    fi
fi
