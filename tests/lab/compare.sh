# shellcheck shell=bash
# The cluster and the figures of benchmarks, which may run the last release beside this build. They
# source this file after site.sh.

# A benchmark without a release has only this build.
RELEASE_BIN=${QUORATE_RELEASE:-$BIN}
# The program that use_programs has selected.
PROGRAM=$RELEASE_BIN/quorate
declare -A FIGURES

quorate() { "$PROGRAM" "$@" --state "$SITE" -f "$SPEC"; }

# Boots the demo's cluster. If the benchmark has a release, that has brought it up, so that both can
# manage it.
saved_cluster() (
    export QUORATE_BIN=$RELEASE_BIN QUORATE_AGENT=$RELEASE_BIN/quorate-agent.deb
    "$LAB_COMMAND" down
    "$LAB_COMMAND" prepare
    if ! "$LAB_COMMAND" saved benchmark; then
        echo 'bringing up a cluster' >&2
        "$CHECKOUT/tests/lab/demo"
        "$LAB_COMMAND" save benchmark
        "$LAB_COMMAND" down
    fi
    "$LAB_COMMAND" load benchmark "$QUORATE_AGENT"
) >/dev/null

# use_programs release|build: selects the coordinator, and boots the nodes with its agent.
use_programs() {
    local directory=$BIN
    if [[ $1 == release ]]; then directory=$RELEASE_BIN; fi
    PROGRAM=$directory/quorate
    "$LAB_COMMAND" up --agent "$directory/quorate-agent.deb" >/dev/null
}

await_api() {
    local name
    for name in $(names_of_role control-plane); do
        in_node "$name" curl --silent --fail --insecure --retry 150 --retry-delay 2 --retry-all-errors \
            --output /dev/null https://127.0.0.1:6443/readyz || fail "the API server of $name is not ready"
    done
}

# note_figure NAME NUMBER: adds the result of a round.
note_figure() { FIGURES[$1]+=" $2"; }

print_figures() {
    local name
    echo
    for name in "${!FIGURES[@]}"; do
        # shellcheck disable=SC2086  # a word for each round
        printf '%s: median %s\n' "$name" "$(spread ${FIGURES[$name]})"
    done | sort
}
