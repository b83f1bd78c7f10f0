#!/bin/sh
# Creates the service user.
set -e
id holdfast >/dev/null 2>&1 && exit
if command -v useradd >/dev/null; then
	useradd --system --user-group --no-create-home --home-dir /var/lib/holdfast --shell /usr/sbin/nologin holdfast
else # Alpine
	addgroup -S holdfast
	adduser -S -D -H -h /var/lib/holdfast -s /sbin/nologin -G holdfast holdfast
fi
