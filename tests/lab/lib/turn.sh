# shellcheck shell=bash
# Selects long tests in turn, for continuous integration.

# Prints a number that is different for each commit: its hash.
turn() { printf '%d\n' "0x$(git rev-parse --short=7 HEAD)"; }

# Prints its arguments, beginning with one that the commit's hash selects.
rotated() {
    local first
    (($# > 0)) || return 0
    first=$(($(turn) % $#))
    printf '%s\n' "${@:first+1}" "${@:1:first}"
}
