# shellcheck shell=bash
# Builds the virtual machine's disk and kernel from Debian packages, similar to Debian's cloud
# image.

# Commands and their Debian packages, on this machine.
# shellcheck disable=SC2034  # first-boot has them installed
VM_TOOLS='qemu-system-x86_64 qemu-system-x86
xorriso xorriso
ssh openssh-client
mkfs.ext4 e2fsprogs
mkswap util-linux'
VM_PACKAGES=systemd,systemd-sysv,udev,dbus,linux-image-cloud-amd64,initramfs-tools,zstd,cloud-init,ifupdown,iproute2,iputils-ping,kmod,procps,ca-certificates,curl,openssh-server

# vm_disk OUT SUITE PACKAGES: creates OUT/root.img, OUT/vmlinuz and OUT/initrd.img.
vm_disk() {
    local out=$1 suite=$2 packages=$3
    mkdir -p "$out"
    mmdebstrap --mode=root --variant=minbase --include="$packages" "$suite" "$out/root"
    vm_settle "$out/root"
    cp "$out"/root/boot/vmlinuz-* "$out/vmlinuz"
    cp "$out"/root/boot/initrd.img-* "$out/initrd.img"
    if [[ -d $out/root/etc/selinux/default ]]; then vm_label "$out/root"; fi
    truncate -s 10G "$out/root.img"
    mkfs.ext4 -q -L root -d "$out/root" "$out/root.img"
    rm -rf "$out/root"
}

vm_settle() {
    local root=$1
    # The machine has only the package sources that the test configures.
    : >"$root/etc/apt/sources.list"
    rm -rf "$root"/etc/apt/sources.list.d/* "$root"/var/lib/apt/lists/* "$root"/var/cache/apt/archives/*.deb
    : >"$root/etc/machine-id"
    # mmdebstrap writes no hosts, and copies the name servers of this machine.
    echo '127.0.0.1 localhost' >"$root/etc/hosts"
    rm -f "$root/etc/resolv.conf"
    echo "nameserver $GATEWAY" >"$root/etc/resolv.conf"
    rm -f "$root"/etc/ssh/ssh_host_*
    printf 'LABEL=root / ext4 defaults 0 1\nLABEL=swap none swap sw 0 0\n' >"$root/etc/fstab"
    # Both as in Debian's cloud images. cloud-init fails if the locale is missing.
    echo 'manage_etc_hosts: true' >"$root/etc/cloud/cloud.cfg.d/01_debian_cloud.cfg"
    echo 'LANG=C.UTF-8' >"$root/etc/default/locale"
    # Unpacking the drivers of all machines takes long on an emulated processor.
    sed -i 's/^MODULES=.*/MODULES=list/' "$root/etc/initramfs-tools/initramfs.conf"
    printf '%s\n' virtio_pci virtio_blk virtio_net virtio_rng ext4 >>"$root/etc/initramfs-tools/modules"
    chroot "$root" update-initramfs -u
}

# Labels all files for SELinux. The machine itself would need minutes and another boot for that.
vm_label() {
    sed -i 's/^SELINUX=.*/SELINUX=enforcing/' "$1/etc/selinux/config"
    rm -f "$1/.autorelabel"
    # Under Debian's policy, cloud-init can neither enable itself nor mount its medium.
    rm -f "$1/lib/systemd/system-generators/cloud-init-generator"
    ln -sf /lib/systemd/system/cloud-init.target "$1/etc/systemd/system/multi-user.target.wants/"
    echo '{datasource_list: [NoCloud], datasource: {NoCloud: {fs_label: null}}}' >"$1/etc/cloud/cloud.cfg.d/99_source.cfg"
    echo 'LABEL=CIDATA /media iso9660 ro,x-systemd.before=cloud-init-local.service 0 0' >>"$1/etc/fstab"
    mkdir -p "$1/var/lib/cloud/seed"
    ln -s /media "$1/var/lib/cloud/seed/nocloud"
    # setfiles needs /proc and must not enter it, so it labels the same tree at /mnt.
    # shellcheck disable=SC2016  # the inner shell expands it
    unshare --mount sh -ec 'mount --bind "$0" "$0/mnt"; mount -t proc proc "$0/proc"
        chroot "$0" setfiles -F -m -r /mnt /etc/selinux/default/contexts/files/file_contexts /mnt' "$1"
}

make_disk() {
    artefact "$VM_DISK" vm_disk "$DEBIAN" "$VM_PACKAGES${SELINUX:+,selinux-policy-default}"
}
