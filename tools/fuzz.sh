#!/usr/bin/env bash
# Runs every fuzz target for the given duration or number of inputs: tools/fuzz.sh 10s|20000x
set -euo pipefail
cd "$(dirname "$0")/.."

grep -ro --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sort | while IFS=': ' read -r file _ target; do
	echo "== $file $target"
	go test -vet=off -pgo=off -run '^$' -fuzz "^$target\$" -fuzztime "$1" -fuzzminimizetime 100x "$(dirname "$file")" </dev/null
done
