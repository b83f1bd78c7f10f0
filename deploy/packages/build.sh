#!/usr/bin/env bash
# Makes packages of a binary of Holdfast. KIND is deb, rpm or apk; without it all are made.
#
#   deploy/packages/build.sh BINARY VERSION FOLDER [KIND …]
set -euo pipefail
binary=$(realpath "$1") folder=$(realpath "$3") kinds=("${@:4}")
[ $# -gt 3 ] || kinds=(deb rpm apk)
cd "$(dirname "$0")/../.."
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# A version begins with a number. A build without a tag has the name of its commit.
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
		holdfast \- store for the sessions of web applications
		.SH DESCRIPTION
		.nf
	PAGE
	{ "$stage/holdfast" help && echo && "$stage/holdfast" help directives; } | sed 's/\\/\\e/g; s/-/\\-/g; s/^\./\\\&./'
	cat <<-'PAGE'
		.fi
		.SH FILES
		/etc/holdfast/holdfast.conf, /etc/holdfast/secrets, /var/lib/holdfast
		.SH SEE ALSO
		The documents in /usr/share/doc/holdfast
	PAGE
} | gzip -9n >"$stage/holdfast.8.gz"

for kind in "${kinds[@]}"; do
	go tool -modfile=tools/packages.mod nfpm package --config deploy/packages/nfpm.yaml --packager "$kind" --target "$folder"
done
