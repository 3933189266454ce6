# The package lists name a version that the mirror has dropped. They are refreshed once.
# round: prepared
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    mkdir -p /srv/stale
    cat >/srv/stale/Packages <<'P'
Package: socat
Version: 9.9-stale
Architecture: amd64
Maintainer: quorate lab <lab@quorate.invalid>
Filename: ./socat_9.9-stale_amd64.deb
Size: 1000
SHA256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
Description: rotated away

P
    echo 'deb [trusted=yes] copy:/srv/stale ./' >/etc/apt/sources.list.d/stale.list
    apt-get update -o Dir::Etc::SourceList=/etc/apt/sources.list.d/stale.list -o Dir::Etc::SourceParts=- -o APT::Get::List-Cleanup=0
    : >/srv/stale/Packages
    apt-cache madison socat
}

check() {
    dpkg --status socat | grep '^Version: 1'
}
