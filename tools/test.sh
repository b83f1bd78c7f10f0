#!/usr/bin/env bash
# Runs "go test" with the given arguments, and then lists the tests that were skipped for lack of a
# program or a privilege. The packages share the binaries that they build.
set -uo pipefail
TESTKIT_DIR=$(mktemp -d) # see internal/testkit/programs.go
export TESTKIT_DIR
trap 'rm -rf "$TESTKIT_DIR"' EXIT

# The linter runs go vet, and the profile in cmd/holdfast would make the compiler rebuild every
# package. Most tests wait for processes or timers, so more of them run at once than there are CPUs.
go test -count=1 -vet=off -pgo=off -p 3 -parallel 4 -timeout 40m "$@"
status=$?

if [ -s "$TESTKIT_DIR/skipped" ]; then
	echo
	echo "Skipped for lack of a program or a privilege:"
	sort -u "$TESTKIT_DIR/skipped" | sed 's/^/  /'
fi
exit $status
