# shellcheck shell=bash
# Lets programs that were linked on this machine run in nodes, whose C library may be older.

# The directory in a node for the libraries of this machine.
HOST_LIBRARIES=/usr/local/lib/lab-host

# A program that is linked on Debian 13 or Ubuntu 24.04 needs symbols that Debian 12 lacks.
has_newer_libc() {
    local version
    version=$(getconf GNU_LIBC_VERSION)
    ! is_at_least "$DEBIAN_LIBC" "${version#glibc }"
}

# install_program PROGRAM ROOT: copies a program to /usr/bin of a node. If necessary, the copy uses
# the loader and the libraries of this machine.
install_program() {
    local copy=$2/usr/bin/${1##*/} library
    install -m 755 "$1" "$copy.new"
    if has_newer_libc; then
        for library in $(ldd "$1" | grep -oE '/[^ ]+'); do install -D -t "$2$HOST_LIBRARIES" "$library"; done
        # Unlike RUNPATH, RPATH also applies to the libraries' own dependencies.
        patchelf --set-interpreter "$HOST_LIBRARIES/${LOADER##*/}" "$copy.new"
        patchelf --force-rpath --set-rpath "$HOST_LIBRARIES" "$copy.new"
    fi
    # Replaced by rename, because the previous program may be running.
    mv "$copy.new" "$copy"
}
