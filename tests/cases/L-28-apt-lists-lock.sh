# apt-daily holds the lock of the package lists for two minutes.
# round: cut-off
# nodes: cp-3
# shellcheck shell=bash

# shellcheck disable=SC2016  # the quoted program expands them
prepare() {
    rm -rf /var/lib/apt/lists/*_Packages
    setsid perl -e 'open(F,"+>>","/var/lib/apt/lists/lock") or die; $s=pack("ssx4qqlx4",1,0,0,0,0); fcntl(F,6,$s) or die; sleep 120' >/dev/null 2>&1 &
}

check() {
    dpkg --status kubelet | grep 'Status: .* installed'
}
