# Packs the directory `root` as an image with this name and entry point
pack() {
    tar --directory root --create --file layer.tar .
    printf '{"architecture": "%s", "os": "linux", "config": {"Entrypoint": %s, "Env": ["PATH=/usr/bin:/usr/sbin:/bin"]},
        "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' \
        "$(dpkg --print-architecture)" "$2" "$(sha256sum <layer.tar | cut -d' ' -f1)" >config.json
    printf '[{"Config": "config.json", "RepoTags": ["%s"], "Layers": ["layer.tar"]}]' "$1" >manifest.json
    tar --create --remove-files --file "images/${1%:*}.tar" manifest.json config.json layer.tar
    rm -r root
}

# Packs the image of weave-kube with this version and the programs in this directory
pack_weave_kube() {
    "$PACKAGING/image-files.sh" "$2" root
    # Each node keeps the image in memory, twice.
    strip root/usr/bin/weaved root/usr/bin/weavectl root/usr/bin/weave-*
    pack "weave-kube:$1" '["/usr/bin/weave-kube"]'
}
