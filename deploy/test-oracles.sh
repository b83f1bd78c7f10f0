#!/usr/bin/env bash
# Installs newer Redis and Valkey servers from conda-forge for the long tests to compare against,
# and prints their directories as a suffix for PATH. The tests skip servers that are missing.
set -euo pipefail
root=${XDG_CACHE_HOME:-$HOME/.cache}/holdfast/oracles

for package in redis-server=7.2 redis-server=8 valkey-server=9; do
	dir=$root/${package/=/-}
	if [ ! -x "$dir/bin/${package%=*}" ]; then
		if ! command -v micromamba >/dev/null; then
			echo "micromamba is not installed, so $package is tested only if it is on the PATH." >&2
			continue
		fi
		echo "installing $package" >&2
		micromamba create --yes --quiet --prefix "$dir" --channel conda-forge "$package" </dev/null >&2
	fi
	printf ':%s' "$dir/bin"
done
