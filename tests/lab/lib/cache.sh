# shellcheck shell=bash
# The cache of built artefacts. The key of an artefact covers everything that defines it. Incomplete
# artefacts are never visible.

# Prints the path of an artefact that was built before.
cached() {
    readlink -e "$QUORATE_CACHE/$1" || fail "the cache has no $1: run 'lab prepare' first"
}

# Prints the key of an artefact: a hash of the functions of its topic (go_build belongs to go_*) and
# of the arguments. Paths of other artefacts contain their keys, so dependent artefacts are rebuilt.
artefact_key() {
    local recipe=$1 topic
    topic=${recipe%%_*}
    {
        # shellcheck disable=SC2046  # function names have no blanks
        declare -f $(compgen -A function "${topic}_")
        printf '%s\n' "${@//$QUORATE_CACHE/}"
    } | sha256sum | cut -c 1-12
}

# artefact NAME RECIPE [ARG...]: builds $QUORATE_CACHE/NAME if it does not exist. The recipe runs in
# a subshell with the path and the arguments.
artefact() {
    local name=$1 recipe=$2 key stored began
    shift 2
    key=$(artefact_key "$recipe" "$@")
    stored=$QUORATE_CACHE/store/$name-$key
    if [[ ! -e $stored ]]; then
        began=$SECONDS
        progress "$name ..."
        artefact_build "$name" "$stored" "$recipe" "$@"
        progress_end "$((SECONDS - began)) s"
    fi
    ln -sfn "store/$name-$key" "$QUORATE_CACHE/$name"
}

artefact_build() {
    local name=$1 stored=$2 recipe=$3 log=$QUORATE_CACHE/log/$1.log status=0
    shift 3
    mkdir -p "$QUORATE_CACHE/store" "$QUORATE_CACHE/log"
    rm -rf "$stored.new"
    # Not `( ... ) || ...`, because that disables `set -e` inside, and a recipe would continue after
    # an error.
    set +e
    (set -e; "$recipe" "$stored.new" "$@") >"$log" 2>&1 </dev/null
    status=$?
    set -e
    if ((status != 0)); then
        tail -n 15 "$log" >&2
        fail "building $name failed (all of its output: $log); correct the cause, and run the same command again"
    fi
    mv -T "$stored.new" "$stored"
}

# Deletes unused artefacts: those of older keys, and incomplete ones.
prune_cache() {
    local entry link
    # Running nodes use an artefact, perhaps an older one.
    if grep -q "=$QUORATE_CACHE/store/" /proc/mounts; then return; fi
    declare -A wanted=()
    for link in "$QUORATE_CACHE"/*; do
        if [[ -L $link ]]; then wanted[$(readlink "$link")]=1; fi
    done
    for entry in "$QUORATE_CACHE"/store/*; do
        [[ -n ${wanted[store/${entry##*/}]:-} ]] || rm -rf "$entry"
    done
}

# Keeps the caches and temporary files of Go and micromamba in the lab's cache, so that deleting it
# removes all that the demo has downloaded and compiled.
build_inside_cache() {
    export HOME=$QUORATE_CACHE/home TMPDIR=$QUORATE_CACHE/tmp
    unset GOPATH GOCACHE GOMODCACHE MAMBA_ROOT_PREFIX XDG_{CACHE,CONFIG,DATA}_HOME
    rm -rf --one-file-system "$TMPDIR"
    mkdir -p "$HOME"
    install -d -m 1777 "$TMPDIR"
    # Both save the compiler's time: the programs are stripped anyway, and memory is to spare.
    export GOFLAGS="${GOFLAGS:-} -gcflags=all=-dwarf=false" GOGC=400
}
