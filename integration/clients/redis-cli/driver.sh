#!/usr/bin/env bash

# Test driver for redis-cli, invoked once per command as in a shell script.
# See ../go/driver/driver.go for the protocol.
set -u

IFS=, read -ra sentinels <<<"$SENTINELS"
address=()

tls=()
[ -z "${TLS_CA:-}" ] || tls=(--tls --cacert "$TLS_CA")
[ -z "${TLS_CERT:-}" ] || tls+=(--cert "$TLS_CERT" --key "$TLS_KEY")

# Pass passwords in the environment, because arguments are visible to all users.
cli() { # password user host port command...
	local user=()
	[ -z "$2" ] || user=(--user "$2")
	REDISCLI_AUTH=$1 timeout 1 redis-cli --no-auth-warning "${tls[@]}" "${user[@]}" -h "$3" -p "$4" "${@:5}"
}
sentinel() { # address command...
	cli "$SENTINEL_PASSWORD" "$SENTINEL_USER" "${1%:*}" "${1##*:}" SENTINEL "${@:2}" 2>/dev/null
}
node() { # host port command...
	cli "$REDIS_PASSWORD" "$REDIS_USER" "$@" 2>&1
}

# Queries the Sentinels in turn until one responds.
query() { # command...
	local s
	for s in "${sentinels[@]}"; do
		mapfile -t response < <(sentinel "$s" "$@")
		[ "${#response[@]}" -ge 2 ] && return 0
	done
	return 1
}

find_master() {
	[ "${#address[@]}" -eq 2 ] && return 0
	query GET-MASTER-ADDR-BY-NAME "$MASTER_NAME" || { echo "no Sentinel returned a master address"; return 1; }
	address=("${response[@]}")
}

# Sends one command to the master. A non-numeric reply is an error and makes the next command
# rediscover the master.
master() { # event failed command
	local reply
	find_master >/dev/null || { echo "$2 no Sentinel returned a master address"; return; }
	reply=$(node "${address[@]}" "$3" "$COUNTER_KEY")
	if [[ $reply =~ ^[0-9]+$ ]]; then
		echo "$1 $reply"
	else
		echo "$2 ${reply//$'\n'/ }"
		address=()
	fi
}

# Reads from the first replica, whose address is in the second and third fields of the reply.
replica() {
	local i reply=none
	query REPLICAS "$MASTER_NAME" || { echo "replica fail no Sentinel returned a replica"; return; }
	for i in {1..20}; do reply=$(node "${response[3]}" "${response[5]}" GET "$COUNTER_KEY"); done
	echo "replica $reply"
}

# Runs a startup command and exits if it fails.
begin() { # event command
	local line
	line=$(master "$1" fail "$2")
	[[ $line != fail* ]] || { echo "$line" >&2; exit 1; }
	[ "$1" = first ] || echo "$line"
}

begin first INCR
begin ready GET
part="" # partial request left by a read timeout
while true; do
	if read -r -t 0.1 request; then
		request=$part$request part=""
		case $request in
		read) master read "read fail" GET ;;
		replica) replica ;;
		quit) break ;;
		esac
	else
		[ $? -gt 128 ] || break # EOF rather than a timeout
		part+=$request
		master ack fail INCR
	fi
done
echo done
