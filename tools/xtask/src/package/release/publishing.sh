#!/bin/sh
# Publishes a release to a registry on loopback, and reads it back as a user would. It needs new namespaces for the
# network and for processes.
#
# usage: publishing.sh WORKSPACE RELEASE REGISTRY VERSION
set -eu
workspace=$1
release=$2
registry=$3
version=$4
server=${registry%%/*}

(cd "$workspace" && actionlint)
scratch=$(mktemp --directory)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
ip link set lo up
echo "{version: 0.1, storage: {filesystem: {rootdirectory: data}}, http: {addr: '$server'}}" >registry.yaml
docker-registry serve registry.yaml >registry.log 2>&1 &
curl --silent --fail --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused "http://$server/v2/" >/dev/null
mkdir -p .config/containers
printf '[[registry]]\nlocation = "%s"\ninsecure = true\n' "$server" >.config/containers/registries.conf
export HOME="$scratch" COSIGN_PASSWORD=
cosign generate-key-pair
cp -R "$release" files

if "$workspace/packaging/publish.sh" files "$server/other"; then
    echo "a release for another registry was published" >&2
    exit 1
fi
"$workspace/packaging/publish.sh" files "$registry" --key cosign.key --use-signing-config=false --tlog-upload=false

cosign trusted-root create >trust.json
verification="--key cosign.pub --trusted-root trust.json --insecure-ignore-tlog"
# shellcheck disable=SC2086 # several words
cosign verify-blob $verification --bundle files/SHA256SUMS.sigstore.json files/SHA256SUMS
for image in "$registry/weave:$version" "$registry/weave-kube:$version"; do
    # shellcheck disable=SC2086
    cosign verify $verification "$image" >/dev/null
    for pair in amd64:X86-64 arm64:AArch64; do
        rm -rf pulled usr
        skopeo --override-arch "${pair%:*}" copy --quiet "docker://$image" dir:pulled
        tar --extract --file "$(find pulled -size +1M)" ./usr/bin/weaved ./usr/share/doc/weave/NOTICES
        readelf --file-header usr/bin/weaved | grep "${pair#*:}"
    done
done
helm template weave-net "files/weave-net-$version.tgz" --namespace kube-system | diff files/weave-net.yaml -
