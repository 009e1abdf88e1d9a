#!/bin/sh
# Pushes and signs the images of a release, and signs the checksums of its files.
#
# usage: publish.sh DIRECTORY REGISTRY [OPTION_OF_COSIGN...]
#
# DIRECTORY has the result of `cargo xtask release --registry REGISTRY`. Without options, cosign signs with the identity
# of the workflow that runs it.
set -eu
directory=$1
registry=$2
shift 2

(cd "$directory" && sha256sum --check --quiet SHA256SUMS)
if ! grep --quiet --fixed-strings "image: \"$registry/weave-kube:" "$directory/weave-net.yaml"; then
    echo "publish.sh: the release in $directory names another registry; build it with --registry $registry" >&2
    exit 1
fi
version=$(sed -n 's,.*image: ".*/weave-kube:\(.*\)",\1,p' "$directory/weave-net.yaml")
for image in weave weave-kube; do
    archive=oci-archive:$directory/$image-$version-multiarch.tar
    skopeo copy --quiet --all --preserve-digests "$archive" "docker://$registry/$image:$version"
    digest=$(skopeo inspect --raw "$archive" | sha256sum | cut -d' ' -f1)
    cosign sign --yes "$@" "$registry/$image@sha256:$digest"
done
cosign sign-blob --yes "$@" --bundle "$directory/SHA256SUMS.sigstore.json" "$directory/SHA256SUMS"
