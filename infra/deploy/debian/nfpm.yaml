# `make dist` sets the variables and runs nfpm in the root of the repository.
name: varve
arch: ${ARCH}
version: ${VERSION}
section: database
priority: optional
maintainer: The Varve authors
homepage: https://github.com/varve-io/varve
license: Apache-2.0
description: |-
  durable streaming service
  Varve stores streams of records. It replicates new records on disk and
  archives them in object storage. This package has the server, the command
  line client and a systemd unit.
depends: [passwd]
recommends: [ca-certificates]
contents:
  - {src: "${STAGE}/varve", dst: /usr/bin/varve, expand: true, file_info: {mode: 0755}}
  - {src: "${STAGE}/THIRD-PARTY-NOTICES", dst: /usr/share/doc/varve/THIRD-PARTY-NOTICES, expand: true, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/varve/copyright, file_info: {mode: 0644}}
  - {src: infra/deploy/debian/varve.service, dst: /lib/systemd/system/varve.service, file_info: {mode: 0644}}
  - {src: infra/deploy/debian/varve.yaml, dst: /etc/varve/varve.yaml, type: config, file_info: {mode: 0644}}
  - {src: infra/deploy/debian/environment, dst: /etc/varve/environment, type: config, file_info: {mode: 0600}}
scripts:
  postinstall: infra/deploy/debian/postinst
  preremove: infra/deploy/debian/prerm
  postremove: infra/deploy/debian/postrm
