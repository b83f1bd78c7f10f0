# Package contents. build.sh sets the variables and stages the source files.
name: holdfast
arch: ${ARCH}
version: ${VERSION}
section: database
priority: optional
maintainer: The Holdfast authors <holdfast@localhost>
description: |
  Session store for web applications.
  Replaces three Redis servers and three Sentinels with three instances of one binary.
  After installing, edit /etc/holdfast/holdfast.conf and start the service.
license: BSD-3-Clause

contents:
  - {src: holdfast, dst: /usr/bin/holdfast, file_info: {mode: 0755}}
  - {src: holdfast.8.gz, dst: /usr/share/man/man8/holdfast.8.gz, file_info: {mode: 0644}}
  - {src: completions/holdfast.bash, dst: /usr/share/bash-completion/completions/holdfast, file_info: {mode: 0644}}
  - {src: completions/holdfast.zsh, dst: /usr/share/zsh/site-functions/_holdfast, file_info: {mode: 0644}}
  - {src: completions/holdfast.fish, dst: /usr/share/fish/vendor_completions.d/holdfast.fish, file_info: {mode: 0644}}
  - {src: docs, dst: /usr/share/doc/holdfast, type: tree}
  - {src: LICENSE, dst: /usr/share/doc/holdfast/copyright, file_info: {mode: 0644}}
  - {src: THIRD_PARTY_LICENSES, dst: /usr/share/doc/holdfast/THIRD_PARTY_LICENSES, file_info: {mode: 0644}}
  - {src: CHANGELOG.md, dst: /usr/share/doc/holdfast/CHANGELOG.md, file_info: {mode: 0644}}
  - {src: deploy/prometheus, dst: /usr/share/holdfast/prometheus, type: tree}
  - {src: deploy/grafana, dst: /usr/share/holdfast/grafana, type: tree}
  - {src: deploy/cloudwatch, dst: /usr/share/holdfast/cloudwatch, type: tree}
  - {src: deploy/packages/holdfast.conf, dst: /etc/holdfast/holdfast.conf, type: config|noreplace, file_info: {mode: 0640, group: holdfast}}
  - {src: deploy/packages/secrets, dst: /etc/holdfast/secrets, type: config|noreplace, file_info: {mode: 0600}}
  - {src: deploy/holdfast.service, dst: /usr/lib/systemd/system/holdfast.service, packager: deb, file_info: {mode: 0644}}
  - {src: deploy/holdfast.service, dst: /usr/lib/systemd/system/holdfast.service, packager: rpm, file_info: {mode: 0644}}
  - {src: deploy/packages/openrc, dst: /etc/init.d/holdfast, packager: apk, file_info: {mode: 0755}}

scripts:
  preinstall: deploy/packages/preinstall.sh
  postinstall: deploy/packages/postinstall.sh
  preremove: deploy/packages/preremove.sh

rpm:
  buildhost: localhost # the default is the host name, which is not reproducible

overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [shadow-utils]}
