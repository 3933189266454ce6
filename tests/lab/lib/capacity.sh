# shellcheck shell=bash
# Whether this machine has the memory and the disk space for the demo.

# In MiB, as measured on two cores.
MEMORY_OF_BUILDS=4608
DISK_OF_COMPILATION=3072
DISK_OF_CACHE=6144

# need_of_nodes LOAD-BALANCER CONTROL-PLANE WORKER: adds up what the nodes of each role need.
need_of_nodes() {
    echo $(($(names_of_role load-balancer | wc -l) * $1 + $(names_of_role control-plane | wc -l) * $2 + $(names_of_role worker | wc -l) * $3))
}

in_gib() { awk -v mib="$1" 'BEGIN { printf "%.1f GiB", mib / 1024 }'; }

# obstacles_of_capacity CHECKOUT
obstacles_of_capacity() {
    local has_builds=''
    if [[ -z ${QUORATE_BIN:-} && ! -e $1/target/debug/quorate ]]; then has_builds=1; fi
    obstacles_of_memory "$(need_of_nodes 128 832 384)" "$has_builds"
    {
        if [[ -n $has_builds ]]; then echo "$DISK_OF_COMPILATION $1/target"; fi
        if [[ ! -e $QUORATE_CACHE/images && ! -e $QUORATE_CACHE/bundle-$KUBERNETES ]]; then echo "$DISK_OF_CACHE $QUORATE_CACHE"; fi
        echo "$(need_of_nodes 256 2816 1664) $QUORATE_LAB"
    } | obstacles_of_disks
}

# obstacles_of_memory MIB-OF-NODES HAS-BUILDS: the builds have ended when the nodes start. Unlike etcd,
# a compiler tolerates swapping.
obstacles_of_memory() {
    local available swap remedy='end other programs, or give the machine more memory'
    available=$(awk '$1 == "MemAvailable:" { print int($2 / 1024) }' /proc/meminfo)
    swap=$(awk '$1 == "SwapFree:" { print int($2 / 1024) }' /proc/meminfo)
    if [[ -n $2 ]] && ((available + swap < MEMORY_OF_BUILDS)); then
        obstacle "the builds need $(in_gib "$MEMORY_OF_BUILDS") of memory or swap, and $(in_gib $((available + swap))) is available" "$remedy"
    fi
    [[ -n $SMALL ]] || remedy="make demo SMALL=1, which starts three nodes; or $remedy"
    ((available >= $1)) || obstacle "the nodes need $(in_gib "$1") of memory, and $(in_gib "$available") is available" "$remedy"
}

# Reads lines of MiB and a directory, and adds up those that share a file system.
obstacles_of_disks() {
    local size directory mount available
    local remedy='free some space, or move the repository and export QUORATE_CACHE=DIRECTORY/cache QUORATE_LAB=DIRECTORY/lab on another disk'
    [[ -n $SMALL ]] || remedy="make demo SMALL=1, whose three nodes need less; or $remedy"
    local -A needed=() directories=()
    while read -r size directory; do
        mount=$(df --output=target "$(existing_directory "$directory")" | tail -n 1)
        needed[$mount]=$((${needed[$mount]:-0} + size))
        directories[$mount]+="${directories[$mount]:+, }$directory"
    done
    for mount in "${!needed[@]}"; do
        available=$(df --block-size=1M --output=avail "$mount" | tail -n 1)
        ((available >= needed[$mount])) ||
            obstacle "the demo needs $(in_gib "${needed[$mount]}") for ${directories[$mount]}, and $mount has $(in_gib "$available") free" "$remedy"
    done
}
