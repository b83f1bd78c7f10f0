#!/usr/bin/env bash
# Installs missing test dependencies: Redis (the reference for comparisons), strace, network and
# disk tools, client libraries, and Go modules.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin # ip, nft and mkfs are only on root's PATH in Debian
cd "$(dirname "$0")/.."
known=7.0 # the Redis version that the tests compare against

lacks() { ! command -v "$1" >/dev/null; }

# find_missing sets need to the missing Debian packages and succeeds if there are any.
find_missing() {
	need=()
	lacks redis-server && need+=(redis-server)
	lacks redis-cli && need+=(redis-tools)
	lacks redis-sentinel && need+=(redis-sentinel)
	lacks openssl && need+=(openssl)
	lacks curl && need+=(curl)
	lacks strace && need+=(strace)
	lacks gcc && need+=(gcc libc6-dev) # for the race detector
	lacks ip && need+=(iproute2)       # for tests that use network namespaces
	lacks nft && need+=(nftables)
	lacks mkfs.ext4 && need+=(e2fsprogs)
	lacks buildah && need+=(buildah)   # builds container images without a daemon
	lacks haproxy && need+=(haproxy)
	lacks promtool && need+=(prometheus)
	lacks node && need+=(nodejs)
	lacks npm && need+=(npm)
	lacks chromium-headless-shell && need+=(chromium-headless-shell) # for the status page
	/usr/bin/python3 -c 'import redis' 2>/dev/null || need+=(python3-redis)
	/usr/bin/python3 -c 'import django_redis' 2>/dev/null || need+=(python3-django-redis)
	/usr/bin/python3 -c 'import flask_session' 2>/dev/null || need+=(python3-flask-session)
	/usr/bin/python3 -c 'import flask_login' 2>/dev/null || need+=(python3-flask-login)
	/usr/bin/python3 -c 'import cachelib, beaker, dogpile.cache' 2>/dev/null ||
		need+=(python3-cachelib python3-beaker python3-dogpile.cache)
	/usr/bin/python3 -c 'import msgpack' 2>/dev/null || need+=(python3-msgpack)
	lacks php && need+=(php-cli)
	php -r 'exit(extension_loaded("redis") ? 0 : 1);' 2>/dev/null || need+=(php-redis)
	[ -e /usr/share/php/Predis/autoload.php ] || need+=(php-predis)
	[ -e /usr/share/php/Illuminate/Foundation/Application.php ] || need+=(php-laravel-framework) # and Symfony's sessions
	[ -e /usr/share/php/Symfony/Component/Lock/autoload.php ] || need+=(php-symfony-lock)
	[ -e /usr/share/php/Symfony/Component/Security/Http/autoload.php ] || need+=(php-symfony-security-http)
	lacks ruby && need+=(ruby)
	ruby -e 'require "redis"' 2>/dev/null || need+=(ruby-redis)
	ruby -e 'require "redis-rack"' 2>/dev/null || need+=(ruby-redis-rack)
	ruby -e 'require "warden"' 2>/dev/null || need+=(ruby-warden)
	ruby -e 'require "action_dispatch"' 2>/dev/null || need+=(ruby-actionpack)
	ruby -e 'require "rack/attack"' 2>/dev/null || need+=(ruby-rack-attack)
	ruby -e 'require "sidekiq"' 2>/dev/null || need+=(ruby-sidekiq)
	perl -MRedis -e 1 2>/dev/null || need+=(libredis-perl)
	[ ${#need[@]} -gt 0 ]
}

# retry runs a command up to five times until it succeeds, because networks and mirrors are
# unreliable and a new machine may still be installing updates.
retry() {
	local n
	for n in 1 2 3 4; do
		"$@" </dev/null && return
		echo "failed, retrying in $((n * 5)) s: $*" >&2
		sleep $((n * 5))
	done
	"$@" </dev/null
}

# apt runs apt-get non-interactively, keeping modified config files and waiting for the dpkg lock.
apt() {
	local sudo=()
	[ "$(id -u)" -eq 0 ] || sudo=(sudo)
	"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -q -o Acquire::Retries=3 \
		-o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$@"
}

if find_missing; then
	if lacks apt-get; then
		echo "The tests need: ${need[*]} (Debian package names). Install them and try again." >&2
		exit 1
	fi
	echo "installing ${need[*]}"
	retry apt update || echo "The package lists may be out of date." >&2
	retry apt install -y --no-install-recommends "${need[@]}" || true # find_missing reports missing packages
	if find_missing; then
		echo "The tests still need: ${need[*]} (Debian package names). They could not be installed." >&2
		exit 1
	fi
fi

version=$(redis-server --version)
if [[ $version != *" v=$known."* ]]; then
	echo "The tests expect Redis $known. Some replies will differ with the installed version: $version" >&2
fi

for lock in integration/*/*/package-lock.json; do
	dir=$(dirname "$lock")
	[ "$dir/node_modules/.package-lock.json" -nt "$lock" ] && continue
	echo "installing the Node modules of $dir"
	(cd "$dir" && retry npm ci --prefer-offline --fetch-retries=5 --no-audit --no-fund)
done

retry go mod download # all modules, because a test builds the image offline
GOWORK=off retry go tool -modfile=tools/packages.mod nfpm --version >/dev/null # builds nfpm
GOWORK=off retry go tool -modfile=tools/helm.mod helm version >/dev/null # builds helm
GOWORK=off retry go -C integration/sessions/go list -deps ./... >/dev/null # downloads the test applications' dependencies
