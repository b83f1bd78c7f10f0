#!/usr/bin/env bash
# Records cmd/holdfast/default.pgo, the profile for profile-guided optimization, under the throughput
# workload of "make bench".
set -euo pipefail
cd "$(dirname "$0")/.."

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
go build -trimpath -tags profile -o "$dir/holdfast" ./cmd/holdfast
PROFILES=$dir go run ./integration/bench throughput -binary "$dir/holdfast" -systems holdfast -rounds 1 -scale 0.2 -duration 5s
go tool pprof -proto -output cmd/holdfast/default.pgo "$dir"/*.pprof
