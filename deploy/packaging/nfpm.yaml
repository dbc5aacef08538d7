# The Debian package. tools/release sets the variables and resolves paths from this directory.
name: margay
version: ${VERSION}
arch: ${ARCH}
section: net
maintainer: The Margay Authors <margay@example.invalid>
description: |-
  Replicated streams, caches and queues
  The Margay servers and command-line tools, with systemd units.
depends: [adduser]
recommends: [ca-certificates]
contents:
  - src: ${BINARY}
    dst: /usr/bin/margay
    expand: true
    file_info: { mode: 0755 }
  - src: systemd/*.service
    dst: /usr/lib/systemd/system/
    file_info: &readable { mode: 0644 }
  - src: etc/*.yaml
    dst: /etc/margay/
    type: config
    file_info: *readable
  - src: etc/*.env # read by systemd, and may hold a password
    dst: /etc/margay/
    type: config
    file_info: { mode: 0600 }
  - src: ${COMPLETIONS}/margay.bash
    dst: /usr/share/bash-completion/completions/margay
    expand: true
    file_info: *readable
  - src: ${COMPLETIONS}/_margay
    dst: /usr/share/zsh/vendor-completions/_margay
    expand: true
    file_info: *readable
  - src: ${COMPLETIONS}/margay.fish
    dst: /usr/share/fish/vendor_completions.d/margay.fish
    expand: true
    file_info: *readable
  - src: ../../LICENSE
    dst: /usr/share/doc/margay/copyright
    file_info: *readable
  - src: ${NOTICES}
    dst: /usr/share/doc/margay/THIRD_PARTY_NOTICES
    expand: true
    file_info: *readable
scripts:
  postinstall: scripts/postinst
  preremove: scripts/prerm
  postremove: scripts/postrm
