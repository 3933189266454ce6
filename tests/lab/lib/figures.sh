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

# until_ready EVENTS: prints the seconds from the start of a run until the last node is Ready.
until_ready() {
    jq --slurp '[.[] | select(.event.kind == "progress" and (.event.step.goal | startswith("nodes-ready")))
        | select(.event.event.ended.finding == "satisfied") | .at_ms] | max / 1000' "$1"
}
