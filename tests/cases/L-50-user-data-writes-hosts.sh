# The user-data of cloud-init has manage_etc_hosts, as on Proxmox VE.
# round: prepared
# nodes: worker-1
# says: manage_etc_hosts in user-data
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/cloud/templates /var/lib/cloud/instances/one
    ln -sfn /var/lib/cloud/instances/one /var/lib/cloud/instance
    echo 'manage_etc_hosts: true' >/var/lib/cloud/instance/cloud-config.txt
    printf '%s\n' '## template:jinja' '127.0.1.1 {{fqdn}} {{hostname}}' '127.0.0.1 localhost' |
        tee /etc/cloud/templates/hosts.{debian,redhat}.tmpl
}

check() {
    grep '^10\.77\.0\.[0-9]* worker-1$' /etc/cloud/templates/hosts.*.tmpl
}
