# shellcheck shell=bash
# A copy of all nodes' disks and of the site, from which a story or a round of a benchmark starts.

# Both leave the nodes off.
save_checkpoint() { copy_disks "$QUORATE_LAB" "$QUORATE_LAB/checkpoint"; }
restore_checkpoint() { copy_disks "$QUORATE_LAB/checkpoint" "$QUORATE_LAB"; }

# copy_disks FROM TO: images, packages and the programs in /usr are replaced, not written in place,
# so links stand in for their gigabytes.
copy_disks() {
    local nodes
    mapfile -t nodes < <(ls "$QUORATE_LAB/nodes" 2>/dev/null)
    if ((${#nodes[@]} > 0)); then side_by_side node_unmount "${nodes[@]}"; fi
    rm -rf --one-file-system "${2:?}"/{nodes,site}
    mkdir -p "$2"
    cp --archive --link "$1"/{nodes,site} "$2"
    tar --create --sparse --numeric-owner --warning=no-file-ignored --directory "$1" --exclude 'containerd/*/blobs' \
        --exclude 'containerd/*/snapshots' --exclude upper/usr --exclude '*.deb' \
        --exclude '*.tar.part' --file "$2/mutable.tar" nodes site
    # Not through a pipe: replacing a link counts as a change of the file that tar is reading.
    tar --extract --numeric-owner --file "$2/mutable.tar" --directory "$2"
    rm "$2/mutable.tar"
}
