#!/usr/bin/env bash
# Pushes the release in DIR to a registry: a multi-architecture image of its Linux archives as
# REGISTRY/holdfast, and its chart as REGISTRY/charts/holdfast. It prints their digests as the lines
# image=DIGEST and chart=DIGEST. Log in with "docker login" first. Requires buildah.
# SOURCE_URL, if set, labels the image with its source repository.
#
#   deploy/packages/push.sh DIR REGISTRY
set -euo pipefail
dist=$(realpath "$1") registry=$2
cd "$(dirname "$0")/../.."
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
buildah=(buildah --storage-driver vfs --root "$work/store" --runroot "$work/run")
tls=true plain=false
[[ $registry != 127.0.0.1:* ]] || tls=false plain=true # as in Docker, a local registry needs no TLS
chart=$(echo "$dist"/holdfast-*.tgz)
version=${chart##*/holdfast-} version=${version%.tgz}
mkdir -p "$work/context/bin" "$work/context/deploy"
cp -R Dockerfile LICENSE "$work/context"
cp -R deploy/image "$work/context/deploy"
chmod -R u=rwX,go=rX "$work/context"

# The target "packed" runs no commands, so it builds for any architecture without emulation. The
# Docker format retains the health check.
for archive in "$dist"/holdfast_"$version"_linux_*.tar.gz; do
	name=$(basename "$archive" .tar.gz)
	tar -xzf "$archive" -C "$work/context/bin" --strip-components=1 "$name/holdfast" "$name/THIRD_PARTY_LICENSES"
	"${buildah[@]}" bud --quiet --format docker --target packed --platform "linux/${name##*_}" --manifest holdfast \
		${SOURCE_URL:+--label "org.opencontainers.image.source=$SOURCE_URL"} \
		--timestamp "$(stat --format=%Y "$work/context/bin/holdfast")" "$work/context" >&2
done
"${buildah[@]}" manifest push --quiet --all --format v2s2 --tls-verify=$tls --digestfile "$work/digest" \
	holdfast "docker://$registry/holdfast:$version" >&2
[ -s "$work/digest" ] || { echo 'the image was not pushed' >&2 && exit 1; } # buildah 1.28 ignores errors
echo "image=$(cat "$work/digest")"

pushed=$(GOWORK=off go tool -modfile=tools/helm.mod helm push "$chart" "oci://$registry/charts" --plain-http=$plain 2>&1) ||
	{ echo "$pushed" >&2 && exit 1; }
digest=$(grep -o 'sha256:[0-9a-f]*' <<<"$pushed")
echo "chart=$digest"
