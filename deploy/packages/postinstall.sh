#!/bin/sh
# Does not start the service: new nodes must be configured first, and upgrades go one node at a time.
set -e
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
