#!/usr/bin/env bash
# Installs the missing dependencies of a group of tests: tools/install.sh GROUP...
#
# Self-contained programs are unpacked into the user's cache directory, where the tests find them.
# The others, such as interpreters, are installed system-wide, which requires root or sudo. No
# service is enabled or started.
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/holdfast # see internal/testkit/programs.go
PATH=$PATH:/usr/sbin:/sbin:$cache/root/usr/bin:$cache/root/usr/sbin:$cache/root/bin

# A package is written as NAME, or as NAME:PROGRAM if any PROGRAM on the PATH will do.

group_base() {
	# The Redis packages are unpacked together, because their programs are links to one file.
	[ -z "$(missing redis-server:redis-server redis-tools:redis-cli redis-sentinel:redis-sentinel)" ] ||
		unpack redis-server redis-tools redis-sentinel
	# The tests that need the other programs are skipped without them.
	unpack $(missing strace:strace iproute2:ip nftables:nft) || true

	local version
	version=$(LD_LIBRARY_PATH=$(printf '%s:' "$cache"/root/usr/lib/*-linux-gnu) redis-server --version)
	[[ $version == *" v=7.0."* ]] || echo "The tests expect Redis 7.0. Some replies will differ with: $version" >&2
}

group_glide() {
	local dir=integration/clients/glide
	[ "$dir/target" -nt "$dir/requirements.txt" ] && return

	install_system $(missing python3-pip)
	rm -rf "$dir/target"
	retry /usr/bin/python3 -m pip install --quiet --root-user-action ignore --no-deps --no-compile \
		--target "$dir/target" --requirement "$dir/requirements.txt"
}

group_libraries() {
	install_system $(missing nodejs:node npm:npm libredis-perl \
		python3-{redis,django-redis,flask-session,flask-login,cachelib,beaker,dogpile.cache,msgpack} \
		php-{cli,redis,predis,laravel-framework,symfony-lock,symfony-security-http} \
		ruby ruby-{redis,redis-rack,warden,actionpack,rack-attack,sidekiq})
	local lock
	for lock in integration/*/*/package-lock.json; do
		[ "${lock%/*}/node_modules/.package-lock.json" -nt "$lock" ] && continue
		echo "installing the Node.js modules of ${lock%/*}"
		retry npm ci --prefix "${lock%/*}" --prefer-offline --no-audit --no-fund --loglevel=error
	done
	GOWORK=off retry go -C integration/sessions/go mod download
}

# The Spring Boot 4 and Python applications in integration/stacks.
group_frameworks() {
	install_system $(missing default-jdk-headless:javac maven:mvn python3-pip)
	build_stack spring target/boot4 maven --activate-profiles boot4
	build_stack python target /usr/bin/python3 -m pip install --quiet --root-user-action ignore \
		--no-deps --no-compile --target target --requirement requirements.txt
}

# The other programs in integration/stacks.
group_stacks() {
	install_system $(missing cargo-web:cargo) # Debian's "cargo" package is too old
	build_stack spring target/boot3 maven --activate-profiles boot3
	build_stack java target maven
	build_stack rust target cargo build --quiet --locked
}

group_deploy() {
	unpack $(missing haproxy:haproxy prometheus:promtool docker-registry:docker-registry)
	install_system $(missing buildah:buildah curl:curl openssl:openssl)
	# Ubuntu has no such package. The test of the status page is skipped without it.
	install_system $(missing chromium-headless-shell:chromium-headless-shell) || true
	# The tests run these tools, and build the container image, without network access.
	echo "building Helm, nFPM and the SBOM tools, unless they are in Go's build cache"
	local tool
	for tool in helm:helm packages:nfpm sbom:cyclonedx-gomod sbom:gojq; do
		GOWORK=off retry go tool -n -modfile="tools/${tool%:*}.mod" "${tool#*:}" >/dev/null
	done
	GOWORK=off retry go mod download
}

# Newer Redis and Valkey servers to compare against. Debian does not package them.
group_oracles() {
	local package
	for package in redis-server=7.2 redis-server=8 valkey-server=9; do
		install_conda oracles "$package"
	done
}

# The large applications and runtimes that session policies are tested with.
group_applications() {
	install_system $(missing sqlite3:sqlite3 puma ruby-{railties,activerecord,devise,sqlite3})
	install_conda applications gitea=1.25
	install_conda applications oauth2-proxy=7.15
}

# A Kubernetes node. Only Helm and buildah are needed to test on a kind cluster.
group_kubernetes() {
	install_system $(missing buildah:buildah openssl:openssl)
	GOWORK=off retry go tool -n -modfile=tools/helm.mod helm >/dev/null
	[ -z "${HOLDFAST_KIND:-}" ] || return 0
	install_system $(missing iptables:iptables containernetworking-plugins)
	unpack $(missing containerd:containerd runc:runc)
	install_conda kubernetes kubernetes-server=1.34 kube-apiserver
	install_conda kubernetes kubernetes-client=1.34 kubectl
	install_conda kubernetes etcd=3.4
	install_conda kubernetes coredns=1.8
}

# missing prints the names of the given packages that are not available.
missing() {
	local package
	for package; do
		case $package in
		*:*) command -v "${package#*:}" >/dev/null ;;
		*) dpkg-query --show --showformat '${db:Status-Status}' "$package" 2>/dev/null | grep -qx installed ;;
		esac || echo "${package%:*}"
	done
}

# unpack extracts packages, and those of their dependencies that are not installed, into the cache.
unpack() {
	[ $# -gt 0 ] || return 0
	need_apt "$@" || return
	echo "unpacking into $cache/root: $*"
	local work dependencies deb status=0
	work=$(mktemp -d)
	mkdir -p "$work/lists/partial" "$cache/root"
	local apt=(apt-get -qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o Debug::NoLocking=1 -o APT::Sandbox::User=)
	retry "${apt[@]}" update || echo "Some package lists are missing." >&2
	dependencies=$("${apt[@]}" --simulate --no-install-recommends install "$@" | awk '$1 == "Inst" && $3 !~ /^\[/ {print $2}') &&
		(cd "$work" && retry "${apt[@]}" download "$@" $dependencies) &&
		for deb in "$work"/*.deb; do dpkg-deb --extract "$deb" "$cache/root"; done || status=$?
	rm -rf "$work"
	return $status
}

# install_system installs packages system-wide. Their maintainer scripts find no-ops in place of the
# programs that enable and start services.
install_system() {
	[ $# -gt 0 ] || return 0
	need_apt "$@" || return
	echo "installing system-wide with apt-get: $*"
	local sudo=() stubs name status=0
	[ "$(id -u)" -eq 0 ] || sudo=(sudo)
	stubs=$(mktemp -d)
	for name in deb-systemd-helper deb-systemd-invoke invoke-rc.d update-rc.d systemctl; do ln -s /bin/true "$stubs/$name"; done
	local apt=("${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300
		-o Dpkg::Options::=--force-confold -o "DPkg::Path=$stubs:/usr/sbin:/usr/bin:/sbin:/bin")
	retry "${apt[@]}" update || echo "The package lists may be out of date." >&2
	retry "${apt[@]}" install --yes --no-install-recommends "$@" >/dev/null || status=$?
	rm -r "$stubs"
	return $status
}

# install_conda installs PACKAGE=VERSION from conda-forge into the given directory of the cache. A
# third argument names one of the package's programs, if none has the package's name.
install_conda() {
	local package=$2 dir=$cache/$1/${2/=/-}
	[ -x "$dir/bin/${3:-${package%=*}}" ] && return
	if ! command -v micromamba >/dev/null; then
		echo "micromamba is not installed, so $package is tested only if it is on the PATH." >&2
		return
	fi
	echo "installing $package from conda-forge into $dir"
	retry micromamba create --yes --quiet --prefix "$dir" --channel conda-forge "$package"
}

# build_stack PROJECT OUTPUT COMMAND... runs a build in a directory of integration/stacks, unless the
# output directory is newer than the sources. It starts afresh, so that no old library remains.
build_stack() (
	cd "integration/stacks/$1"
	local stamp=$2/.built
	if [ -e "$stamp" ] && [ -z "$(find . ../pom.xml -name target -prune -o -type f -newer "$stamp" ! -name '*.py*' -print)" ]; then
		return
	fi

	echo "building integration/stacks/$1/$2"
	rm -rf "$2"
	retry "${@:3}"
	touch "$stamp"
)

maven() {
	MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC ${MAVEN_OPTS:-}" mvn --batch-mode --quiet "$@"
}

need_apt() {
	command -v apt-get >/dev/null && return
	echo "This machine has no apt-get. Install the equivalents of these Debian packages: $*" >&2
	return 1
}

# retry runs a download up to four times, because mirrors are unreliable.
retry() {
	local n
	for n in 1 2 3; do
		"$@" </dev/null && return
		echo "failed, retrying in $((n * 5)) s: $*" >&2
		sleep $((n * 5))
	done
	"$@" </dev/null
}

for group; do "group_$group"; done
