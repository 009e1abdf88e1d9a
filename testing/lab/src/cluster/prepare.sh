# Creates the keys of the cluster and the images of its nodes in the current directory.
#
# variables: API (address of the API server), PACKAGING, PROGRAMS, TOOLS
certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 "$@" 2>/dev/null; }
certificate -subj /CN=lab -keyout ca.key -out ca.crt
certificate -subj /CN=kubernetes -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
    -addext "subjectAltName=IP:$API,IP:10.96.0.1" -keyout api.key -out api.crt
openssl ecparam -name prime256v1 -genkey -noout -out accounts.key
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
cat >kubeconfig <<END
apiVersion: v1
kind: Config
current-context: lab
contexts: [{name: lab, context: {cluster: lab, user: admin}}]
clusters: [{name: lab, cluster: {server: "https://$API:6443", certificate-authority: $PWD/ca.crt}}]
users: [{name: admin, user: {token: "$token"}}]
END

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

mkdir -p images root/bin root/tmp
cp "$(command -v busybox)" root/bin/
chroot root /bin/busybox --install -s /bin
pack busybox:lab '["sleep", "2147483647"]'

if [ -n "${WEAVE_KUBE_IMAGE:-}" ]; then
    cp "$WEAVE_KUBE_IMAGE" images/
else
    "$PACKAGING/image-files.sh" "$PROGRAMS" root
    # Each node keeps the image in memory, twice.
    strip root/usr/bin/weaved root/usr/bin/weavectl root/usr/bin/weave-*
    pack "weave-kube:$(sed -n 's/^appVersion: //p' "$PACKAGING/chart/Chart.yaml")" '["/usr/bin/weave-kube"]'
fi
