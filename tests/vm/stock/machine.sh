# shellcheck shell=bash
# Virtual machines with stock server images, on the lab's switch. `lab down` removes them.

# One machine per line: host name, address, suite, processors.
MACHINE_TABLE="ubuntu 10.77.0.71 $UBUNTU_LIKE 2
debian 10.77.0.72 $DEBIAN_13 1
balancer 10.77.0.73 $DEBIAN_13 1"

# An emulated processor is about 25 times slower than a real one. Probes and heartbeats alone then
# occupy a control plane, and its API server never starts. So the clocks of the machines, of their
# NTP server and of quorate are slowed by this factor, which spreads such work and all deadlines.
SLOWDOWN=8
if [[ $ACCEL == kvm* ]]; then SLOWDOWN=1; fi
SLOWLY=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/slowly
# qemu gets its own /dev/shm, because a killed program leaves the files of libfaketime there.
NAMESPACES=(unshare --mount sh -ec 'mount --types tmpfs shm /dev/shm; exec "$@"' -)

# Prints when the slow clocks were right.
slow_since() { cat "$QUORATE_LAB/slow-since"; }

# machine_field NAME NUMBER
machine_field() { awk -v name="$1" -v field="$2" '$1 == name { print $field }' <<<"$MACHINE_TABLE"; }

# machine_install NAME SSH-KEY: creates the disk. This machine does the work of a first boot, which
# an emulated processor would need minutes for.
machine_install() (
    local name=$1 folder=$QUORATE_LAB/machines/$1 suite root
    suite=$(machine_field "$name" 3) root=$folder/root
    rm -rf "$folder"
    mkdir -p "$folder"
    unpack_server "$suite" "$root"
    configure_system "$name" "$root"
    configure_network "$name" "$root"
    add_login "$root" "$2"
    add_archive "$root" "$suite"
    "arrange_$name" "$root"
    echo "$(machine_field "$name" 2) $(<"$root/etc/ssh/ssh_host_ed25519_key.pub")" >"$folder/known_hosts"
    pack_disk "$root" "$folder/disk.img"
)

# unpack_server IMAGE ROOT: copies a root file system with the modules of its kernel.
unpack_server() {
    local root=$2
    cp -a "$(cached "server-$1")/root" "$root"
    cp -a "$(cached "kernel-$1")/modules" "$root/usr/lib"
    chroot "$root" depmod "$(ls "$root/usr/lib/modules")"
    cp "$(cached "kernel-$1")/config" "$root/boot/config-$(ls "$root/usr/lib/modules")"
}

# pack_disk ROOT DISK: turns the directory into a disk.
pack_disk() {
    touch "$1"/{etc,var}/.updated
    truncate -s 20G "$2"
    mkfs.ext4 -q -E lazy_itable_init=0 -d "$1" "$2"
    rm -rf "$1"
}

# configure_system NAME ROOT
configure_system() {
    local root=$2
    echo "$1" >"$root/etc/hostname"
    printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$1" >"$root/etc/hosts"
    tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
    echo '/dev/nvme0n1 / ext4 defaults 0 0' >"$root/etc/fstab"
    rm -f "$root/etc/resolv.conf"
    systemctl --root="$root" --quiet enable systemd-networkd
    # At a random moment, they would take the processor and apt's lock.
    systemctl --root="$root" --quiet mask apt-daily.timer apt-daily-upgrade.timer
}

# configure_network NAME ROOT: puts the machine into the lab's network.
configure_network() {
    local root=$2
    echo "nameserver $GATEWAY" >"$root/etc/resolv.conf"
    printf '[Match]\nName=en*\n[Network]\nAddress=%s/24\nGateway=%s\n' "$(machine_field "$1" 2)" "$GATEWAY" \
        >"$root/etc/systemd/network/lab.network"
    install -D -m 644 "$QUORATE_LAB/internet/ca.crt" "$root/usr/local/share/ca-certificates/lab-internet.crt"
    chroot "$root" update-ca-certificates >/dev/null 2>&1
}

# add_login ROOT SSH-KEY: only the user deploy logs in, and has sudo.
add_login() {
    ssh-keygen -q -t ed25519 -N '' -f "$1/etc/ssh/ssh_host_ed25519_key"
    chroot "$1" useradd --create-home --shell /bin/bash deploy
    install -D -m 644 /dev/stdin "$1/home/deploy/.ssh/authorized_keys" <<<"$2"
    install -D -m 440 /dev/stdin "$1/etc/sudoers.d/deploy" <<<'deploy ALL=(ALL) NOPASSWD: ALL'
}

# add_archive ROOT SUITE
add_archive() {
    install -D -m 644 "$(cached distribution-key)/key.asc" "$1/etc/apt/keyrings/distribution.asc"
    cat >"$1/etc/apt/sources.list.d/distribution.sources" <<TEXT
Types: deb
URIs: http://$GATEWAY:$HTTP_PORT/apt/server-$2/
Suites: $2
Components: main universe
Signed-By: /etc/apt/keyrings/distribution.asc
TEXT
}

# As a cloud image of Ubuntu 26.04.
arrange_ubuntu() {
    local root=$1 program
    chroot "$root" apt-get -qq update
    # Ubuntu's images have these. Perl's files alone would take the emulator minutes.
    DEBIAN_FRONTEND=noninteractive chroot "$root" apt-get -qq install --no-install-recommends '^libperl5' iptables ethtool >/dev/null 2>&1
    rm "$root"/var/lib/apt/lists/*_universe_*
    rm -f "$root"/var/cache/apt/{*.bin,archives/*.deb}
    sed -i "s/^pool .*/server $GATEWAY iburst/" "$root/etc/chrony/chrony.conf"
    ln -sf ../lib/cargo/bin/sudo "$root/usr/bin/sudo"
    while read -r program; do
        # Ubuntu keeps GNU's cp, mv and rm.
        [[ $program != @(cp|mv|rm) && -L $root/usr/lib/cargo/bin/coreutils/$program ]] || continue
        ln -sf coreutils "$root/usr/bin/$program"
    done < <(sed -n 's,^/usr/bin/,,p' "$root/var/lib/dpkg/info/coreutils.list")
}

arrange_balancer() {
    install -D -m 644 /dev/stdin "$1/etc/systemd/timesyncd.conf.d/lab.conf" <<<$'[Time]\nNTP='"$GATEWAY"
}

# With swap in compressed memory from a drop-in, as Raspberry Pi OS has it.
arrange_debian() {
    arrange_balancer "$1"
    install -D -m 644 /dev/stdin "$1/usr/lib/systemd/zram-generator.conf.d/20-vendor.conf" <<<$'[zram0]\nzram-size = 256'
}

# start_qemu NAME KERNEL-DIRECTORY PROCESSORS MEMORY-IN-MIB KERNEL-ARGUMENTS QEMU-ARGUMENT...
start_qemu() {
    local name=$1 folder=$QUORATE_LAB/machines/$1
    # The kernel would read the time from an emulated device, clear each page that it allocates, and
    # sample accesses to memory.
    local speed='tsc=reliable init_on_alloc=0 damon_stat.enabled=N randomize_kstack_offset=off audit=0'
    # Programs use no SSSE3 on a qemu64, whose emulation halves the speed of SHA-256.
    # The disk is raw, so qemu keeps none of its writes: a power cut loses the guest's page cache
    # and nothing that the guest has flushed, even though flushes are not passed on.
    start_server "machine-$name" "${NAMESPACES[@]}" "$SLOWLY" "$SLOWDOWN" "$(slow_since)" \
        qemu-system-x86_64 -accel "$ACCEL" -machine q35 -cpu qemu64 \
        -smp "$3" -m "$4" -nodefaults -display none -monitor none -kernel "$2/vmlinuz" \
        -append "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet $FOR_EMULATION $speed $5" \
        -serial "file:$folder/console.log" -device virtio-rng-pci \
        -drive "file=$folder/disk.img,format=raw,if=none,id=disk,cache=unsafe" -device "nvme,drive=disk,serial=$name" "${@:6}"
}

# machine_on NAME MEMORY-IN-MIB [KERNEL-ARGUMENT...]
machine_on() {
    local name=$1 address
    address=$(machine_field "$name" 2)
    start_qemu "$name" "$(cached "kernel-$(machine_field "$name" 3)")" "$(machine_field "$name" 4)" "$2" "${*:3}" \
        -netdev "tap,id=net,ifname=vm-$name,script=no,downscript=no" \
        -device "virtio-net-pci,netdev=net,romfile=,mac=52:54:00:77:00:${address##*.}"
    for _ in {1..100}; do
        if plug_tap "vm-$name" 2>/dev/null; then return; fi
        sleep 0.1
    done
    fail "qemu does not start $name: $(tail -n 3 "$QUORATE_LAB/machine-$name.log")"
}

# Sends SIGKILL to qemu.
machine_off() { stop_server "machine-$1"; }
