#!/usr/bin/env bash
# Starts and stops a local three-node cluster. Data, logs, PID files and the cluster secret are
# stored in run/. OFFSET is added to all ports. With SHARDS, it starts that many clusters, and makes
# the first one a shard.
set -euo pipefail
cd "$(dirname "$0")/.."

run=$PWD/run
bin=$PWD/bin/holdfast
wait_seconds=30

# port N BASE prints the port of node N; node 1 uses BASE.
port() { echo $(($2 + $1 - 1 + $(offset))); }
offset() { if [ -f "$run/offset" ]; then cat "$run/offset"; else echo "${OFFSET:-0}"; fi; }
shards() { cat "$run/shards" 2>/dev/null || echo 0; }

# nodes prints the numbers of all nodes, and cluster_of N those of node N's cluster.
nodes() { seq $(($(shards) ? 3 * $(shards) : 3)); }
cluster_of() { seq $((($1 - 1) / 3 * 3 + 1)) $((($1 - 1) / 3 * 3 + 3)); }

# pid N prints the PID of node N if it is running. It reads the command line, because only root can
# read /proc/PID/exe of a process that has disabled core dumps.
pid() {
	local id program
	id=$(cat "$run/n$1.pid" 2>/dev/null) || return 1
	IFS= read -r -d '' program 2>/dev/null <"/proc/$id/cmdline" || return 1
	[ "$program" = "$bin" ] || return 1
	echo "$id"
}

# in_use PORT succeeds if a process is listening on the port.
in_use() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# http_ok PORT PATH succeeds if a GET request returns status 200.
http_ok() {
	local status
	exec 3<>"/dev/tcp/127.0.0.1/$1" || return 1
	printf 'GET %s HTTP/1.0\r\n\r\n' "$2" >&3
	read -r -t 2 _ status _ <&3 || status=
	exec 3>&-
	[ "$status" = 200 ]
} 2>/dev/null

start() {
	local n=$1 peers= secret=$run/secret sharded=no
	pid "$n" >/dev/null && return
	for base in 6379 26379 16379 9121; do
		if in_use "$(port "$n" "$base")"; then
			echo "Port $(port "$n" "$base") is in use. Stop the process that uses it, or shift all ports: make up OFFSET=1000" >&2
			exit 1
		fi
	done
	if [ "$(shards)" != 0 ]; then secret+=$(((n + 2) / 3)) sharded=yes; fi
	if [ ! -s "$secret" ]; then
		(umask 077 && head -c 24 /dev/urandom | od -An -tx1 | tr -d ' \n' >"$secret")
	fi
	for m in $(cluster_of "$n"); do peers+="n$m=127.0.0.1:$(port "$m" 16379),"; done
	HOLDFAST_CLUSTER_SECRET=$(cat "$secret") setsid nohup "$bin" \
		--node-id "n$n" --dir "$run/n$n" --bind 127.0.0.1 \
		--port "$(port "$n" 6379)" --sentinel-port "$(port "$n" 26379)" \
		--raft-port "$(port "$n" 16379)" --metrics-port "$(port "$n" 9121)" \
		--sharded "$sharded" --peers "${peers%,}" </dev/null >>"$run/n$n.log" 2>&1 &
	local id=$!
	echo "$id" >"$run/n$n.pid"
	until pid "$n" >/dev/null; do # wait for setsid and nohup to exec the binary
		kill -0 "$id" 2>/dev/null || break
		sleep 0.01
	done
}

ready() {
	local n=$1 end=$((SECONDS + wait_seconds))
	until http_ok "$(port "$n" 9121)" /readyz; do
		if ! pid "$n" >/dev/null; then
			echo "Node n$n exited. Last lines of run/n$n.log:" >&2
			tail -5 "$run/n$n.log" >&2
			exit 1
		fi
		if [ $SECONDS -ge $end ]; then
			echo "Node n$n is not ready after $wait_seconds s; see run/n$n.log" >&2
			exit 1
		fi
		sleep 0.1
	done
}

set_shards() {
	if ! [[ $SHARDS =~ ^([1-9]|1[0-6])$ ]]; then
		echo "SHARDS must be between 1 and 16." >&2
		exit 2
	fi
	if [ -d "$run/n1" ] && { [ "$(shards)" = 0 ] || [ "$SHARDS" -lt "$(shards)" ]; }; then
		echo 'run/ has the data of a different setup. Run "make down" and remove run/ first.' >&2
		exit 1
	fi
	echo "$SHARDS" >"$run/shards"
}

up_shards() {
	local n server="--server 127.0.0.1:$(port 1 6379)"
	if [ ! -f "$run/initialized" ]; then
		"$bin" shard init $server
		touch "$run/initialized"
	fi
	printf '\n%s nodes are running. Data, logs and PID files are in run/; "make down" stops them.\n' "$((3 * $(shards)))"
	printf 'To connect, and to spread the slots over all clusters:\n\n'
	echo "  redis-cli -c -p $(port 1 6379) SET greeting hello"
	for n in $(seq 4 3 $((3 * $(shards)))); do echo "  bin/holdfast shard add 127.0.0.1:$(port "$n" 6379) $server"; done
	cat <<-TEXT
	  bin/holdfast shard rebalance $server
	  bin/holdfast shard status $server

	  // ioredis
	  new Redis.Cluster([{ host: '127.0.0.1', port: $(port 1 6379) }, { host: '127.0.0.1', port: $(port 2 6379) }])
	TEXT
}

up() {
	mkdir -p "$run"
	if [ -z "$(for n in $(nodes); do pid "$n" || true; done)" ]; then
		echo "${OFFSET:-0}" >"$run/offset"
	fi
	if [ -n "${SHARDS:-}" ]; then set_shards; fi
	for n in $(nodes); do start "$n"; done
	for n in $(nodes); do ready "$n"; done
	for _ in {1..50}; do if [ -n "$(master)" ]; then break; fi; sleep 0.1; done # a busy machine may trigger another election
	status
	if [ "$(shards)" != 0 ]; then
		up_shards
		return
	fi
	cat <<-TEXT

	Three nodes are running. Data, logs and PID files are in run/; "make down" stops them.
	The status page is at http://127.0.0.1:$(port 1 9121). To connect:

	  redis-cli -p $(port 1 26379) SENTINEL GET-MASTER-ADDR-BY-NAME mymaster
	  redis-cli -p $(master_port) SET greeting hello

	  // ioredis
	  new Redis({ name: 'mymaster', sentinels: [
	    { host: '127.0.0.1', port: $(port 1 26379) }, { host: '127.0.0.1', port: $(port 2 26379) }, { host: '127.0.0.1', port: $(port 3 26379) } ] })

	Kill the master and watch the failover:  kill -9 \$(cat run/$(master_id).pid); make status
	TEXT
}

# master prints the master's node number, if there is a master.
master() {
	local n
	for n in $(nodes); do
		if pid "$n" >/dev/null && http_ok "$(port "$n" 9121)" /leader; then
			echo "$n"
			return
		fi
	done
}
master_id() { local n; n=$(master); echo "n${n:-1}"; }
master_port() { local n; n=$(master); port "${n:-1}" 6379; }

status() {
	local n
	for n in $(nodes); do
		if ! pid "$n" >/dev/null; then
			echo "n$n  not running"
		elif ! http_ok "$(port "$n" 9121)" /readyz; then
			echo "n$n  not ready    port $(port "$n" 6379)  pid $(pid "$n")"
		elif http_ok "$(port "$n" 9121)" /leader; then
			echo "n$n  master       port $(port "$n" 6379)  Sentinel $(port "$n" 26379)  metrics $(port "$n" 9121)  pid $(pid "$n")"
		else
			echo "n$n  replica      port $(port "$n" 6379)  Sentinel $(port "$n" 26379)  metrics $(port "$n" 9121)  pid $(pid "$n")"
		fi
	done
}

down() {
	local n id end=$((SECONDS + 15))
	for n in $(nodes); do
		if id=$(pid "$n"); then kill "$id"; fi
	done
	for n in $(nodes); do
		while id=$(pid "$n"); do
			if [ $SECONDS -ge $end ]; then
				echo "Node n$n did not exit; killing it."
				kill -9 "$id"
			fi
			sleep 0.1
		done
		rm -f "$run/n$n.pid"
	done
	echo "The nodes are stopped. Their data is in run/; remove it to start from scratch."
}

case "${1:-}" in
	up) up ;;
	down) down ;;
	status) status ;;
	*) echo "usage: $0 up|down|status" >&2; exit 2 ;;
esac
