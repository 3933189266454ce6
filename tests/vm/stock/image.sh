# shellcheck shell=bash
# Builds what stands for a stock server image: its root file system, its kernel, and the archive of
# its distribution.

# Ubuntu 26.04 has sudo-rs, Rust's coreutils and chrony. Debian's testing has them too.
UBUNTU_LIKE=forky
SERVER_PACKAGES=systemd,systemd-sysv,udev,dbus,iproute2,kmod,procps,ca-certificates,curl,openssh-server,sudo
ARCHIVE_PACKAGES=(linux-image-cloud-amd64 containerd runc conntrack socat ethtool iptables nftables haproxy keepalived restic)
# Each program that building and running these machines needs, and its package.
# shellcheck disable=SC2034  # the stories read it
STOCK_TOOLS='qemu-system-x86_64 qemu-system-x86
mkfs.ext4 e2fsprogs
xz xz-utils
ar binutils
faketime faketime'

# stock_root OUT SUITE BASE-PACKAGES PACKAGE...: as root_debian, also for Debian's testing suite.
stock_root() {
    local out=$1 suite=$2 base=$3
    shift 3
    mkdir -p "$out/debs"
    # As in dnf_root: the lists of testing are valid for a week, and a mirror may be a snapshot.
    debian_tree --variant=minbase --include="$base" --aptopt='Acquire::Check-Valid-Until "false"' \
        --customize-hook="APT_CONFIG=\"\$MMDEBSTRAP_APT_CONFIG\" apt-get install --yes --no-install-recommends \
            --download-only -o Dir::Cache::Archives=$out/debs/ $*" "$suite" "$out/root"
    rm -rf "$out"/root/etc/apt/{apt.conf.d/99mmdebstrap,sources.list,sources.list.d/*} "$out"/root/etc/ssh/ssh_host_*
}

# kernel_unpack OUT DEBS: creates OUT/vmlinuz and OUT/modules. The kernel needs no initial RAM disk,
# because it contains the drivers of NVMe and ext4.
kernel_unpack() {
    local out=$1 tree deb
    tree=$(mktemp -d)
    mkdir -p "$out" "$tree/usr/lib"
    ln -s usr/lib "$tree/lib"
    for deb in "$2"/linux-*.deb; do dpkg-deb --fsys-tarfile "$deb" | tar --extract --keep-directory-symlink --directory="$tree"; done
    cp "$(find "$tree" -type f -name 'vmlinuz*' -print -quit)" "$out/vmlinuz"
    cp "$(find "$tree" -type f \( -path '*/boot/config-*' -o -path '*/modules/*/config' \) -print -quit)" "$out/config"
    mv "$tree/usr/lib/modules" "$out/modules"
    # An emulated processor would unpack them at each boot.
    find "$out/modules" -name '*.ko.xz' -exec xz --decompress {} +
    rm -rf "$tree"
}

# distribution_archive OUT KEY-FOLDER SUITE DEBS: creates an archive with Ubuntu's components, in
# which restic is in universe. The packages are not compressed.
distribution_archive() {
    local out=$1 key=$2 suite=$3 deb component parts
    parts=$(mktemp -d)
    mkdir -p "$out"/pool/{main,universe}
    # shellcheck disable=SC2164  # recipes run under set -e
    cd "$out"
    echo 2.0 >"$parts/debian-binary"
    for deb in "$4"/*.deb; do
        case ${deb##*/} in
        linux-*) continue ;;
        restic_*) component=universe ;;
        *) component=main ;;
        esac
        dpkg-deb --ctrl-tarfile "$deb" >"$parts/control.tar"
        dpkg-deb --fsys-tarfile "$deb" >"$parts/data.tar"
        ar rcD "pool/$component/$(basename "$deb" | tr % -)" "$parts"/{debian-binary,control.tar,data.tar}
    done
    for component in main universe; do
        mkdir -p "dists/$suite/$component/binary-amd64"
        apt-ftparchive packages "pool/$component" >"dists/$suite/$component/binary-amd64/Packages"
    done
    apt-ftparchive -o "APT::FTPArchive::Release::Suite=$suite" -o 'APT::FTPArchive::Release::Components=main universe' \
        -o APT::FTPArchive::Release::Architectures=amd64 release "dists/$suite" >"$parts/Release"
    gpg --homedir "$key" --batch --clearsign -o "dists/$suite/InRelease" "$parts/Release"
    gpgconf --homedir "$key" --kill all
    chmod -R a+rX .
    rm -rf "$parts"
}

# make_server SUITE
make_server() {
    local debs packages=systemd-timesyncd,systemd-zram-generator
    if [[ $1 == "$UBUNTU_LIKE" ]]; then packages=sudo-rs,rust-coreutils,chrony; fi
    artefact "server-$1" stock_root "$1" "$SERVER_PACKAGES,$packages" "${ARCHIVE_PACKAGES[@]}"
    debs=$(cached "server-$1")/debs
    artefact "kernel-$1" kernel_unpack "$debs"
    artefact "apt-server-$1" distribution_archive "$(cached distribution-key)" "$1" "$debs"
}
