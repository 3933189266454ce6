# shellcheck shell=bash
# A site of quorate for the lab: its state, its enrolled agents and its specification. Other scripts
# source this file.

BIN=${QUORATE_BIN:?QUORATE_BIN must name the folder of quorate and quorate-agent; make sets it}
# The agent for the nodes: the .deb of `make`, or a program.
# shellcheck disable=SC2034  # the scripts that read this file use it
AGENT=${QUORATE_AGENT:-$BIN/quorate-agent}
SITE=$QUORATE_LAB/site
# shellcheck disable=SC2034  # the scripts that read this file use it
SPEC=$SITE/cluster.yaml
CHECKOUT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
LAB_COMMAND=$CHECKOUT/tests/lab/lab
# shellcheck source=tests/lab/lib/nodes.sh
. "$CHECKOUT/tests/lab/lib/nodes.sh"

make_site() {
    [[ -e $SITE/site.id ]] || "$BIN/quorate" init --state "$SITE"
}

# Prints those of these nodes whose agent has no identity yet.
strangers() {
    local name
    for name; do
        "$LAB_COMMAND" exec "$name" -- test -e /var/lib/quorate-agent/identity/chain.pem || printf '%s\n' "$name"
    done
}

# Prints a token for the node's role. It needs no approval code, because the user of the lab
# transfers it. Spare nodes are enrolled before any cluster.yaml has them.
token() {
    "$BIN/quorate" node token "$1" --role "$(node_role "$1")" --approve auto --state "$SITE" 2>"$QUORATE_LAB/token.log" ||
        { cat "$QUORATE_LAB/token.log" >&2; return 1; }
}

# Enrols one node with the token on standard input.
enrol() { "$LAB_COMMAND" exec "$1" -- quorate-agent enrol --coordinator "$GATEWAY:7444"; }

# Enrols those of these nodes that need it, and starts their agents.
enrol_all() {
    local new name server
    local -A tokens
    mapfile -t new < <(strangers "$@")
    if ((${#new[@]} > 0)); then
        echo "enrolling ${new[*]}"
        # Create the token before the coordinator serves, so that it also waits for nodes that
        # enrolled before.
        for name in "${new[@]}"; do tokens[$name]=$(token "$name"); done
        coproc SERVER { "$BIN/quorate" serve --state "$SITE" --listen "$GATEWAY:7444" \
            --until-enrolled "$(IFS=,; echo "${new[*]}")"; }
        server=$SERVER_PID
        # The first line is printed when it listens.
        read -r <&"${SERVER[0]}"
        for name in "${new[@]}"; do enrol "$name" <<<"${tokens[$name]}"; done
        wait "$server"
    fi
    for name; do start_agent "$name"; done
}

# Starts front end and executor of the agent, or restarts them if their program was replaced.
start_agent() {
    "$LAB_COMMAND" exec "$1" -- bash -euo pipefail -s <<'SCRIPT'
systemctl daemon-reload
systemctl enable --quiet --now quorate-agent
pid=$(systemctl show --property MainPID --value quorate-agent)
if [[ $(readlink "/proc/$pid/exe") != /usr/bin/quorate-agent ]]; then
    systemctl try-restart quorate-executor
    systemctl restart quorate-agent
fi
SCRIPT
}

# Copies the sample specification of packaging, unless the site has one, and the files that it
# refers to.
make_spec() {
    [[ -s $SPEC ]] || "$LAB_COMMAND" sample >"$SPEC"
    if [[ -n $PUBLISHED ]]; then
        install -m 644 "$("$LAB_COMMAND" cached "bundle-$KUBERNETES/bundle.json")" "$SITE"
        return
    fi
    install -m 644 "$("$LAB_COMMAND" key)" "$SITE/key.asc"
    install -m 644 "$("$LAB_COMMAND" images-list)" "$SITE/images.yaml"
}
