# shellcheck shell=bash
# Nodes with rpm packages: Debian's root file system with dnf and firewalld, which names itself
# similar to Fedora, and signed repositories with the lab's programs. As in RHEL's family, a new
# node has neither containerd nor restic in its repositories.

# With the libraries of the programs in the base repository.
DNF_PACKAGES=firewalld,netbase,libnetfilter-conntrack3,libip4tc2,libip6tc2,libwrap0

# dnf_root OUT SUITE PACKAGES [SUITE-OF-DNF-5]: creates OUT/root, the root file system, and
# OUT/debs, the programs of its base repository. Only dnf 5 is of the newer suite, whose systemd
# does not boot on cgroup v1.
dnf_root() {
    local root=$1/root hooks=() plugins
    mkdir -p "$1/debs"
    # shellcheck disable=SC2016  # mmdebstrap's shell expands them
    local apt='APT_CONFIG="$MMDEBSTRAP_APT_CONFIG" apt-get --yes --no-install-recommends'
    if (($# > 3)); then
        # The lists of Debian's testing suite are valid for a week, and a mirror may be a snapshot.
        apt+=' -o Acquire::Check-Valid-Until=false'
        hooks=(--customize-hook="sed -i '2,\$d; s/$2/$4/' $root/etc/apt/sources.list && $apt update &&
            $apt -o DPkg::Chroot-Directory=$root install dnf5 rpm && ln -sf dnf5 $root/usr/bin/dnf")
    fi
    mmdebstrap --mode=root --variant=minbase --include="$3" \
        --customize-hook="cd $1/debs && $apt download conntrack iptables ethtool socat" "${hooks[@]}" "$2" "$root"
    root_settle "$root"
    # A link to Debian's own.
    rm "$root/etc/os-release"
    printf 'ID=quorate-lab\nID_LIKE="rhel fedora"\nVERSION_ID=9\nPRETTY_NAME="Lab with rpm packages"\n' >"$root/etc/os-release"
    rm -rf "$root/etc/yum.repos.d"
    # Only Debian installs this plugin by default.
    for plugins in plugins libdnf5-plugins; do
        install -D -m 644 /dev/stdin "$root/etc/dnf/$plugins/local.conf" <<<$'[main]\nname = local\nenabled = false'
    done
    # Only SSH and the agent are reachable.
    printf '<zone><service name="ssh"/><port port="7443" protocol="tcp"/></zone>\n' >"$root/etc/firewalld/zones/public.xml"
}

# rpm_pack OUT KEY-FOLDER NAME VERSION-RELEASE FIELDS DEB...: packs the files of Debian packages as
# one rpm, with further fields of nfpm.
rpm_pack() {
    local out=$1 key=$2 name=$3 version=$4 fields=$5 work deb folder
    shift 5
    work=$(mktemp -d)
    mkdir -p "$out" "$work/tree/usr"
    for deb; do dpkg-deb --extract "$deb" "$work/tree"; done
    # In the root file system these are links into /usr.
    for folder in bin sbin lib lib64; do
        [[ ! -d $work/tree/$folder ]] || { cp -a "$work/tree/$folder" "$work/tree/usr"; rm -r "${work:?}/tree/$folder"; }
    done
    gpg --homedir "$key" --batch --armor --export-secret-keys >"$work/key"
    cat >"$work/nfpm.yaml" <<YAML
name: $name
arch: amd64
version: ${version%-*}
release: "${version##*-}"
maintainer: quorate lab <lab@quorate.invalid>
description: The lab's $name
contents: [{src: $work/tree, dst: /, type: tree}]
rpm: {compression: "gzip:1", signature: {key_file: $work/key}}
$fields
YAML
    rpm_adapt "$name" "$work"
    "$("$LAB/../../packaging/build" nfpm)" package --config "$work/nfpm.yaml" --packager rpm --target "$out"
    rm -rf "$work"
}

# rpm_adapt NAME FOLDER: makes the changes by which the real rpm differs from Debian's package.
rpm_adapt() {
    local tree=$2/tree link
    case $1 in
    kubelet)
        [[ ! -d $tree/etc/default ]] || mv "$tree/etc/default" "$tree/etc/sysconfig"
        # shellcheck disable=SC2016  # rpm's shell expands it
        echo 'if [ "$1" = 1 ]; then systemctl --no-reload preset kubelet.service || :; fi' >"$2/post"
        echo "scripts: {postinstall: $2/post}" >>"$2/nfpm.yaml"
        ;;
    kubeadm) sed -i s,/etc/default,/etc/sysconfig, "$tree"/usr/lib/systemd/system/kubelet.service.d/* ;;
    containerd.io) install -D -m 644 /dev/stdin "$tree/etc/containerd/config.toml" <<<'disabled_plugins = ["cri"]' ;;
    epel-release) rpm_source epel epel | install -D -m 644 /dev/stdin "$tree/etc/yum.repos.d/epel.repo" ;;
    iptables-nft) for link in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi "$tree/usr/sbin/$link"; done ;;
    esac
}

# rpm_index FOLDER KEY-FOLDER: makes a signed repository of the packages in a folder.
rpm_index() {
    createrepo_c --quiet "$1"
    gpg --homedir "$2" --batch --armor --detach-sign "$1/repodata/repomd.xml"
    gpgconf --homedir "$2" --kill all
    cp "$2/key.asc" "$1/repodata/repomd.xml.key"
    chmod -R a+rX "$1"
}

# rpm_kubernetes OUT KEY-FOLDER DEB...: the repository of a minor version.
rpm_kubernetes() {
    local out=$1 key=$2 deb version depends
    shift 2
    for deb; do
        version=$(dpkg-deb --field "$deb" Version)
        depends=$(dpkg-deb --field "$deb" Depends | sed 's/[()]//g; s/ mount,//')
        rpm_pack "$out" "$key" "$(dpkg-deb --field "$deb" Package)" "${version/-/-150500.}" "depends: [$depends]" "$deb"
    done
    # An upgrade from it is interrupted.
    rpm_pack "$out" "$key" kubelet 1.2.3-150500.1.1 ''
    rpm_index "$out" "$key"
}

# rpm_base OUT KEY-FOLDER DEBS: the repository of the distribution.
rpm_base() {
    local name
    rpm_pack "$1" "$2" conntrack-tools 1.4.7-1.el9 'provides: [conntrack]' "$3"/conntrack_*.deb
    rpm_pack "$1" "$2" iptables-nft 1.8.9-1.el9 'provides: [iptables = 1.8.9]' "$3"/iptables_*.deb
    for name in ethtool socat; do rpm_pack "$1" "$2" "$name" 1.0.0-1.el9 '' "$3/$name"_*.deb; done
    rpm_pack "$1" "$2" epel-release 9.0.0-1.el9 ''
    # The root file system has these programs.
    for name in curl tar util-linux; do rpm_pack "$1" "$2" "$name" 1.0.0-1.el9 ''; done
    rpm_index "$1" "$2"
}

# rpm_single OUT KEY-FOLDER REPOSITORY ARGUMENT...: a repository with the one package of rpm_pack's
# arguments, and its file for `dnf config-manager`.
rpm_single() {
    rpm_pack "$1" "$2" "${@:4}"
    rpm_source "$3" "$3" >"$1/$3.repo"
    rpm_index "$1" "$2"
}

# rpm_source NAME FOLDER: prints a file of /etc/yum.repos.d.
rpm_source() {
    local url=http://$GATEWAY:$HTTP_PORT/rpm/$2
    printf '[%s]\nname=%s\nbaseurl=%s/\ngpgcheck=1\ngpgkey=%s/repodata/repomd.xml.key\n' "$1" "$1" "$url" "$url"
}

# add_base_repository ROOT SUITE: its URL has a variable, as those of Rocky Linux. Its presets
# enable none of the services that nodes install.
add_base_repository() {
    printf 'disable %s.service\n' kubelet containerd | install -D -m 644 /dev/stdin "$1/etc/systemd/system-preset/99-lab.preset"
    mkdir -p "$1"/etc/{yum.repos.d,dnf/vars}
    echo "$2" >"$1/etc/dnf/vars/rltype"
    # shellcheck disable=SC2016  # dnf expands it
    rpm_source baseos 'base-$rltype' >"$1/etc/yum.repos.d/baseos.repo"
}

# make_rpms SUITE: builds a root file system with the dnf of a suite, and all its repositories.
make_rpms() {
    local key closure minor debs
    # `quorate bundle create` needs the last three.
    TOOLS=$'createrepo_c createrepo-c\ndnf dnf\nrpmkeys rpm\nrpm2archive rpm2cpio' install_missing
    if [[ $1 == "$DNF_5" ]]; then
        artefact "rpm-$1" dnf_root "$DEBIAN_13" "$ROOT_PACKAGES,$DNF_PACKAGES" "$1"
    else
        artefact "rpm-$1" dnf_root "$1" "$ROOT_PACKAGES,$DNF_PACKAGES,dnf,dnf-plugins-core,rpm"
    fi
    key=$(cached distribution-key) closure=$(cached "debian-$DEBIAN")/debs
    artefact "dnf-base-$1" rpm_base "$key" "$(cached "rpm-$1")/debs"
    artefact dnf-epel rpm_single "$key" epel restic 0.14.0-1.el9 '' "$closure"/restic_*.deb
    artefact dnf-docker-ce rpm_single "$key" docker-ce containerd.io "${NEWEST_CONTAINERD#v}-1.el9" \
        'provides: [containerd, runc]' "$(cached "containerd-$NEWEST_CONTAINERD.deb")" "$closure"/runc_*.deb
    for minor in $(minors); do
        mapfile -t debs < <(debs_of "$minor")
        artefact "dnf-$minor" rpm_kubernetes "$(cached key)" "${debs[@]}"
    done
}

# register_base NODE: tells rpm of the agent's dependencies, which the node has from Debian.
register_base() {
    "$("$LAB/../../packaging/build" nfpm)" package --config /dev/stdin --target "$(node_folder "$1")/root/root/base.rpm" >/dev/null <<'YAML'
name: lab-base
arch: amd64
version: 1.0.0
provides: [libc.so.6(GLIBC_2.34)(64bit), libgcc_s.so.1()(64bit), kmod, systemd, util-linux, /bin/sh]
YAML
    in_node "$1" rpm --install --nosignature --nodigest /root/base.rpm
}
