# shellcheck shell=bash
# Checks of the compilers. Each prints an obstacle, or nothing.

GO_VERSION=1.27
# A new machine has no package lists yet.
APT_INSTALL='sudo apt update && sudo apt install'

# obstacle PROBLEM REMEDY
obstacle() { printf '  %s\n    hint: %s\n' "$1" "$2"; }

# is_at_least VERSION MINIMUM
is_at_least() { [[ $(printf '%s\n' "$1" "$2" | sort -V | head -n 1) == "$2" ]]; }

# obstacle_of_rust CHECKOUT
obstacle_of_rust() {
    local needed found remedy="curl --proto '=https' -fsS https://sh.rustup.rs | sh -s -- -y && . ~/.cargo/env"
    needed=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$1/Cargo.toml")
    if command -v rustup >/dev/null; then
        remedy='rustup update stable && rustup default stable'
    elif [[ -x ~/.cargo/bin/rustup ]]; then
        remedy='. ~/.cargo/env'
    fi
    # rustup must not start a download for this question.
    found=$(RUSTUP_AUTO_INSTALL=0 cargo --version 2>/dev/null | cut -d ' ' -f 2) || true
    if [[ -z $found ]]; then
        obstacle "there is no cargo, and quorate needs Rust $needed or newer" "$remedy"
    elif ! is_at_least "$found" "$needed"; then
        obstacle "$(command -v cargo) is version $found, and quorate needs Rust $needed or newer" "$remedy"
    fi
}

obstacle_of_c() {
    # Without the headers of the C library, a compiler exists but builds nothing.
    echo '#include <stdio.h>' | cc -fsyntax-only -x c - 2>/dev/null ||
        obstacle 'there is no C compiler with the headers of the C library' "$APT_INSTALL build-essential"
}

obstacle_of_go() {
    local found purpose='with which the lab builds etcd, CoreDNS and flannel' remedy
    # shellcheck disable=SC2016  # the reader's shell expands it
    remedy="mkdir -p ~/sdk && curl -fsSL https://go.dev/dl/go$GO_VERSION.3.linux-amd64.tar.gz | tar -xzC ~/sdk"' && PATH=~/sdk/go/bin:$PATH'
    found=$(go env GOVERSION 2>/dev/null) || true
    if [[ -z $found ]]; then
        obstacle "there is no Go $GO_VERSION or newer, $purpose" "$remedy"
    elif ! is_at_least "${found#go}" "$GO_VERSION"; then
        obstacle "$(command -v go) is version ${found#go}, and the lab needs Go $GO_VERSION or newer" "$remedy"
    fi
}

# obstacle_of_target CHECKOUT
obstacle_of_target() {
    local directory
    for directory in "$1" "$1"/target{,/debug}; do
        [[ -d $directory && ! -w $directory ]] || continue
        obstacle "cargo cannot write to $directory, which belongs to $(stat --format=%U "$directory")" "sudo chown -R $(id -un): $directory"
        return
    done
}
