# shellcheck shell=bash
# The lab's two directories, in which it deletes files as root.

MARKER=.quorate-lab

# Succeeds if the lab has created this directory, or can take it without harm. Earlier versions left
# no marker in the default directories.
is_of_lab() {
    [[ $1 == /var/cache/quorate || $1 == /var/lib/quorate-lab || -e $1/$MARKER || ! -e $1 ]] ||
        [[ -d $1 && -r $1 && -z $(ls --almost-all "$1") ]]
}

# Only one command of the lab can make changes at a time.
lock() {
    is_of_lab "$1" || fail "$1 has files that are not the lab's, so the lab leaves it alone
hint: let QUORATE_LAB and QUORATE_CACHE name new directories"
    mkdir -p "$1"
    touch "$1/$MARKER"
    exec 9>"$1/lock"
    flock -w 600 9 || fail "another lab command has held $1/lock for ten minutes; end that one and try again"
}

# Prints the directory of a lab that runs with another QUORATE_LAB. Both would use the same cgroups and
# the same network interface.
other_lab() {
    findmnt --list --noheadings --types overlay --output SOURCE,TARGET |
        sed -n 's|^quorate-lab-[^ ]* *\(.*\)/nodes/[^/]*/root$|\1|p' | grep -vxF "$(realpath -m "$QUORATE_LAB")" | sed -n 1p || true
}

# write_file MODE PATH: writes standard input. Ubuntu's `install` cannot replace a file from a pipe.
write_file() {
    mkdir -p "${2%/*}"
    cat >"$2"
    chmod "$1" "$2"
}
