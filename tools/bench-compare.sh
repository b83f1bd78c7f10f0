#!/usr/bin/env bash
# Compares the Go benchmarks of a commit with those of the working tree:
# tools/bench-compare.sh COMMIT [go test flags]
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$1
shift

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
git archive --prefix=old/ "$commit" | tar -x -C "$dir"
go -C "$dir/old" test -run '^$' -benchmem "$@" ./... >"$dir/old.txt"
go test -run '^$' -benchmem "$@" ./... >"$dir/new.txt"
GOWORK=off go tool -modfile=tools/go.mod benchstat "$dir/old.txt" "$dir/new.txt"
