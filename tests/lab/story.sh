# shellcheck shell=bash
# What the stories in shell share. Each sets `story` to its name before it sources this file, and `output`
# to the file that has the output of its last command.

fail() { echo "story ${story:?}: $*" >&2; exit 1; }
step() { printf '%4d s  %s\n' "$SECONDS" "$*"; }

# printed PATTERN...: fails unless the last command has printed each pattern.
printed() {
    local pattern
    for pattern; do grep -qE -- "$pattern" "${output:?}" || fail "the output lacks: $pattern"; done
}
