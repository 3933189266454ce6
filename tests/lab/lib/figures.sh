# shellcheck shell=bash
# The arithmetic of benchmarks.

seconds_since() { awk -v a="$1" -v b="$EPOCHREALTIME" 'BEGIN { print b - a }'; }

# seconds_of COMMAND...: prints its duration. Its output is only printed if it fails.
seconds_of() {
    local output began=$EPOCHREALTIME
    output=$("$@" 2>&1) || { tail -n 40 <<<"$output" >&2; return 1; }
    printf '%.2f\n' "$(seconds_since "$began")"
}

ratio() { awk -v a="$1" -v b="$2" 'BEGIN { printf "%.2f\n", a / b }'; }

# Prints the median of numbers, and in brackets the least and the largest.
spread() {
    printf '%s\n' "$@" | sort -n | awk '{ all[NR] = $1 } END { printf "%s (%s to %s)\n", all[int((NR + 1) / 2)], all[1], all[NR] }'
}

# Prints the seconds for which the processors of this machine have been busy, and their sum with the
# idle ones.
processor_seconds() {
    awk -v hz="$(getconf CLK_TCK)" '/^cpu / { busy = $2 + $3 + $4 + $7 + $8 + $9; printf "%.2f %.2f\n", busy / hz, (busy + $5 + $6) / hz }' /proc/stat
}

# time_until PATTERN COMMAND...: prints the seconds until the command prints a line that matches,
# and how busy the processors were until then, in percent. Then it waits for the command's end.
time_until() {
    local pattern=$1 log=$QUORATE_LAB/timed.log before began=$EPOCHREALTIME
    shift
    before=$(processor_seconds)
    "$@" 2>&1 | tee "$log" | {
        grep --quiet --extended-regexp "$pattern" || return 1
        awk -v took="$(seconds_since "$began")" '{ printf "%.1f %.0f\n", took, 100 * ($3 - $1) / ($4 - $2) }' <<<"$before $(processor_seconds)"
        cat >/dev/null
    } || { tail -n 40 "$log" >&2; return 1; }
}

# The event of `quorate --output json` when the last node is Ready.
# shellcheck disable=SC2034  # the scripts that read this file use it
NODES_READY='"goal":"nodes-ready".*"ended".*"finding":"satisfied"'
