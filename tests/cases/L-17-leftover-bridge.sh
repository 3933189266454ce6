# A former cluster has left the bridge of its pods, and rules of kube-proxy.
# round: prepared
# nodes: cp-1
# says: interface cni0
# shellcheck shell=bash

prepare() {
    ip link add cni0 type bridge
    ip addr add 10.99.7.1/24 dev cni0
    ip link set cni0 up
    for file in $(curl -fsS http://10.77.0.1:8080/apt/bookworm/Packages | awk '/^Filename: .*(nft|libjansson|libedit|libbsd|iptables|libip6tc|netfilter|nfnetlink|netbase)/ { print $2 }'); do
        curl -fsS "http://10.77.0.1:8080/apt/bookworm/$file" -o "/var/tmp/${file##*/}"
    done
    dpkg --install /var/tmp/*.deb
    nft add table ip6 kube-proxy
    nft add chain ip6 kube-proxy former
    iptables --new-chain KUBE-FORMER
    iptables --append OUTPUT --jump KUBE-FORMER
    iptables --append OUTPUT --destination 192.0.2.1 --jump ACCEPT
}

check() {
    test -z "$(ip address show to 10.99.7.1)"
    nft list ruleset >/tmp/rules
    grep 192.0.2.1 /tmp/rules
    test "$(grep -ci former /tmp/rules)" = 0
}
