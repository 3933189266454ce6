# dpkg cannot configure a package that has nothing to do with Kubernetes.
# round: refused
# nodes: lb-1
# says: dpkg cannot configure site-tool
# shellcheck shell=bash

prepare() {
    mkdir -p /root/site-tool
    cd /root/site-tool || return
    mkdir -m 755 DEBIAN
    printf '%s\n' 'Package: site-tool' 'Version: 1' 'Architecture: all' \
        'Maintainer: Site <site@example.org>' 'Description: fails in postinst' >DEBIAN/control
    printf '#!/bin/sh\nexit 1\n' >DEBIAN/postinst
    chmod 755 DEBIAN/postinst
    dpkg-deb --build . ../site-tool.deb
    if dpkg --install ../site-tool.deb; then return 1; fi
}

remedy() {
    apt-get --yes remove site-tool
}
