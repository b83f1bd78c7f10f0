#!/usr/bin/env bash
# Packages a Holdfast binary. KIND is deb, rpm or apk; the default is all three.
#
#   deploy/packages/build.sh BINARY VERSION DIR [KIND …]
set -euo pipefail
binary=$(realpath "$1") dir=$(realpath "$3") kinds=("${@:4}")
[ $# -gt 3 ] || kinds=(deb rpm apk)
cd "$(dirname "$0")/../.."
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# Package versions must start with a number, but untagged builds are named after their commit.
VERSION=${2#v}
[[ $VERSION =~ ^[0-9]+\.[0-9]+ ]] || VERSION=0.0.0+$VERSION
ARCH=$(go env GOARCH)
export VERSION ARCH STAGE=$stage

install -D "$binary" "$stage/holdfast"
for shell in bash zsh fish; do
	"$stage/holdfast" completion $shell >"$stage/completion.$shell"
done
{
	cat <<-'PAGE'
		.TH HOLDFAST 8
		.SH NAME
		holdfast \- session store for web applications
		.SH DESCRIPTION
		.nf
	PAGE
	{ "$stage/holdfast" help && echo && "$stage/holdfast" help directives; } | sed 's/\\/\\e/g; s/-/\\-/g; s/^\./\\\&./'
	cat <<-'PAGE'
		.fi
		.SH FILES
		/etc/holdfast/holdfast.conf, /etc/holdfast/secrets, /var/lib/holdfast
		.SH SEE ALSO
		Documentation in /usr/share/doc/holdfast
	PAGE
} | gzip -9n >"$stage/holdfast.8.gz"

for kind in "${kinds[@]}"; do
	go tool -modfile=tools/packages.mod nfpm package --config deploy/packages/nfpm.yaml --packager "$kind" --target "$dir"
done
