# shellcheck shell=bash
# Nodes with rpm packages: Debian's root file system with dnf and firewalld, which names itself
# similar to Fedora, and a signed repository with the lab's programs.

# rpm_root OUT SUITE PACKAGES: builds the root file system.
rpm_root() {
    mkdir -p "$1"
    mmdebstrap --mode=root --variant=minbase --include="$3" "$2" "$1/root"
    root_settle "$1/root"
    # A link to Debian's own.
    rm "$1/root/etc/os-release"
    printf 'ID=quorate-lab\nID_LIKE="rhel fedora"\nVERSION_ID=9\nPRETTY_NAME="Lab with rpm packages"\n' >"$1/root/etc/os-release"
    # Only the repositories of quorate.
    rm -rf "$1"/root/etc/yum.repos.d
    printf '[main]\nenabled = false\n' >"$1/root/etc/dnf/plugins/local.conf"
    # Only the agent is reachable.
    printf '<zone><port port="7443" protocol="tcp"/></zone>\n' >"$1/root/etc/firewalld/zones/public.xml"
}

# rpm_pack OUT KEY NAME VERSION PROVIDES DEB...: packs the files of Debian packages as one rpm.
rpm_pack() {
    local out=$1 key=$2 name=$3 version=$4 provides=$5 nfpm work deb folder
    shift 5
    # As the packages of quorate.
    nfpm=$(sed -n 's/^NFPM=//p' "$LAB/../../packaging/build")
    work=$(mktemp -d)
    mkdir -p "$work/tree/usr"
    for deb; do dpkg-deb --extract "$deb" "$work/tree"; done
    # In the root file system these are links into /usr.
    for folder in bin sbin lib lib64; do
        [[ ! -d $work/tree/$folder ]] || { cp -a "$work/tree/$folder" "$work/tree/usr"; rm -r "${work:?}/tree/$folder"; }
    done
    cat >"$work/nfpm.yaml" <<YAML
name: $name
arch: amd64
version: $version
release: "150500.1.1"
maintainer: quorate lab <lab@quorate.invalid>
description: The lab's $name
provides: [$provides]
contents: [{src: $work/tree, dst: /, type: tree}]
rpm: {signature: {key_file: $key}}
YAML
    "$LAB/../../target/tools/nfpm-$nfpm" package --config "$work/nfpm.yaml" --packager rpm --target "$out"
    rm -rf "$work"
}

# rpm_repository OUT KEY-FOLDER CLOSURE VERSION KUBELET CNI KUBEADM KUBECTL: packs the packages of
# Kubernetes, and what its nodes need besides.
rpm_repository() {
    local out=$1 key=$2 debs=$3/debs version=$4 secret
    mkdir -p "$out"
    secret=$(mktemp)
    gpg --homedir "$key" --batch --armor --export-secret-keys >"$secret"
    rpm_pack "$out" "$secret" kubelet "$version" '' "$5" "$6"
    # An upgrade from it is interrupted.
    rpm_pack "$out" "$secret" kubelet 1.2.3 '' "$6"
    rpm_pack "$out" "$secret" kubeadm "$version" '' "$7"
    rpm_pack "$out" "$secret" kubectl "$version" '' "$8"
    rpm_pack "$out" "$secret" containerd.io 1.6.20 containerd "$debs"/{containerd,runc}_*.deb
    rpm_pack "$out" "$secret" conntrack-tools 1.4.7 conntrack "$debs"/{conntrack,libnetfilter-conntrack3,libnfnetlink0}_*.deb
    rpm_pack "$out" "$secret" iptables-nft 1.8.9 iptables "$debs"/{iptables,libip6tc2,libnftnl11}_*.deb
    # The root file system has the program.
    rpm_pack "$out" "$secret" curl 7.88 ''
    rpm_pack "$out" "$secret" ethtool 6.1 '' "$debs"/ethtool_*.deb
    rpm_pack "$out" "$secret" restic 0.14.0 '' "$debs"/restic_*.deb
    rpm_pack "$out" "$secret" socat 1.7 '' "$debs"/{socat,libwrap0}_*.deb
    rm "$secret"
    createrepo_c --quiet "$out"
    gpg --homedir "$key" --batch --armor --detach-sign "$out/repodata/repomd.xml"
    gpgconf --homedir "$key" --kill all
    chmod -R a+rX "$out"
}

make_rpms() {
    # `quorate bundle create` needs the last two.
    TOOLS=$'createrepo_c createrepo-c\ndnf dnf\nrpm2archive rpm2cpio' install_missing
    artefact "rpm-$DEBIAN" rpm_root "$DEBIAN" "$ROOT_PACKAGES,dnf,dnf-plugins-core,rpm,firewalld,netbase"
    artefact rpm rpm_repository "$(cached key)" "$(cached "debian-$DEBIAN")" "${KUBERNETES#v}" \
        "$(cached "kubelet-$KUBERNETES.deb")" "$(cached "kubernetes-cni-$CNI_PACKAGE.deb")" \
        "$(cached "kubeadm-$KUBERNETES.deb")" "$(cached "kubectl-$KUBERNETES.deb")"
}
