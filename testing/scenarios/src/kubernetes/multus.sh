#!/bin/sh
# Imitates the thin plugin of Multus 4.2. It calls its default network in the newest version that its copy of the list
# offers, and answers in that version, whichever the runtime has asked for.
version=$(tr -d ' \n' | sed -n 's/.*"cniVersions":\[[^]]*"\([0-9.]*\)"\].*/\1/p')
printf '{"cniVersion": "%s", "name": "weave", "type": "weave-cni"}' "${version:-1.0.0}" | /opt/cni/bin/weave-cni
