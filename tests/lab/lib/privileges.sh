# shellcheck shell=bash
# Runs the lab as root for a user who has sudo.

# Debian omits the directories of administrators' programs from a user's PATH.
SYSTEM_PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

# The lab's settings, and those with which its programs reach their package sources. They are passed
# by name, because the address of a proxy may contain a password.
PASSED_VARIABLES=QUORATE_CACHE,QUORATE_LAB,QUORATE_BIN,QUORATE_AGENT,KUBERNETES,UPGRADES,CONTAINERD_2
PASSED_VARIABLES+=,FOR_DEMO,SMALL,PUBLISHED,PUBLISHED_FINGERPRINT
PASSED_VARIABLES+=,http_proxy,https_proxy,no_proxy,HTTP_PROXY,HTTPS_PROXY,NO_PROXY,SSL_CERT_FILE
PASSED_VARIABLES+=,GOPROXY,GOSUMDB,GONOSUMDB,GOFLAGS,CONDARC

# Prints root's PATH, with the user's Go and micromamba, which sudo's own PATH would hide.
path_of_root() {
    local path=$SYSTEM_PATH directory
    if directory=$(go env GOROOT 2>/dev/null); then path=$directory/bin:$path; fi
    if directory=$(command -v micromamba); then path+=:${directory%/*}; fi
    echo "$path"
}

as_root() {
    if ((EUID == 0)); then
        PATH=$PATH:$SYSTEM_PATH "$@"
    else
        sudo --preserve-env="$PASSED_VARIABLES" env PATH="$(path_of_root)" "$@"
    fi
}
