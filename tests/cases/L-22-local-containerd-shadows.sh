# PATH finds another containerd than the one that runs.
# round: prepared
# nodes: worker-1
# shellcheck shell=bash

# shellcheck disable=SC2016  # the quoted program expands them
prepare() {
    printf '#!/bin/sh\ncase "$1" in --version) echo "containerd github.com/containerd/containerd/v2 v2.1.4 0000000";; *) exec /usr/bin/containerd "$@";; esac\n' >/usr/local/bin/containerd
    chmod 755 /usr/local/bin/containerd
}

check() {
    grep -x 'version = 2' /etc/containerd/config.toml
}
