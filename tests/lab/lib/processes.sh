# shellcheck shell=bash
# Processes of the lab, stored as "pid start-time", so that a reused ID is not mistaken for one of
# them.

process_started_at() {
    # The command name may contain blanks and brackets, so fields are counted after its last
    # bracket. The start time is field 22.
    sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | cut -d ' ' -f 20
}

remember_process() { printf '%s %s\n' "$1" "$(process_started_at "$1")" >"$2"; }

# Prints the process ID in a file if that process is still running.
remembered_process() {
    local pid started stat
    [[ -r $1 ]] && read -r pid started <"$1" || return 1
    # Read the file once, because the process may end between two reads.
    stat=$(sed 's/.*) //' "/proc/$pid/stat" 2>/dev/null) || return 1
    [[ -n $started && $(cut -d ' ' -f 20 <<<"$stat") == "$started" ]] || return 1
    # A zombie keeps its start time until its parent reaps it.
    [[ $stat != Z* ]] || return 1
    printf '%s\n' "$pid"
}

# end_process FILE: kills the process in the file, and waits for its end.
end_process() {
    local pid
    for _ in {1..100}; do
        pid=$(remembered_process "$1") || break
        kill -KILL "$pid" 2>/dev/null || true
        sleep 0.1
    done
    ! remembered_process "$1" >/dev/null || return 1
    rm -f "$1"
}
