#!/bin/sh
# Stops the service on removal, but not on upgrade. The data is kept.
set -e
case "${1:-remove}" in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl disable --now holdfast
	elif command -v rc-service >/dev/null; then
		rc-service --ifstarted holdfast stop
	fi
	;;
esac
