# A service turns swap on at boot.
# round: refused
# nodes: worker-1
# says: zramswap
# shellcheck shell=bash

prepare() {
    cat >/etc/systemd/system/zramswap.service <<'C'
[Unit]
Description=zram-tools' swap, as Debian and Ubuntu ship it
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
[Install]
WantedBy=multi-user.target
C
    systemctl enable zramswap.service
    printf 'CONF_SWAPSIZE=100\n' >/etc/dphys-swapfile
}

remedy() {
    systemctl disable zramswap.service
    rm /etc/dphys-swapfile
}
