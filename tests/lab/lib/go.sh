# shellcheck shell=bash
# Builds programs from Go modules, where neither Debian nor conda-forge has the version that the lab
# needs.

# go_kubernetes_module OUT VERSION: creates a module that requires Kubernetes, to build its
# commands.
go_kubernetes_module() {
    local out=$1 version=$2 mod package
    mkdir -p "$out"
    mod=$(go_file_of GoMod k8s.io/kubernetes "$version")
    {
        printf 'module quorate.dev/lab\n\n'
        grep '^go ' "$mod"
        printf '\nrequire k8s.io/kubernetes %s\n\nreplace (\n' "$version"
        # Kubernetes replaces its staging modules by folders of its repository. They are also
        # published, as v0.
        sed -n 's|^\s*\(k8s.io/\S*\) => ./staging/src/.*|\1|p' "$mod" | sort -u |
            while read -r package; do printf '\t%s => %s v0.%s\n' "$package" "$package" "${version#v1.}"; done
        printf ')\n'
    } >"$out/go.mod"
    {
        printf '//go:build tools\n\npackage lab\n\nimport (\n'
        printf '\t_ "k8s.io/kubernetes/cmd/%s"\n' kubeadm kubelet kube-apiserver kube-controller-manager kube-scheduler \
            kube-proxy kubectl
        printf ')\n'
    } >"$out/tools.go"
    go mod -C "$out" tidy
}

go_file_of() {
    go mod download -json "$2@$3" | sed -n "s/^\t\"$1\": \"\(.*\)\",\?$/\1/p"
}

# go_kubernetes_program OUT MODULE-FOLDER VERSION PROGRAM
go_kubernetes_program() {
    local out=$1 module=$2 version=$3 program=$4 number info date flags package
    number=${version#v}
    info=$(go_file_of Info k8s.io/kubernetes "$version")
    date=$(sed -n 's/.*"Time":"\([^"]*\)".*/\1/p' "$info")
    flags='-s -w'
    for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
        flags+=" -X $package.gitVersion=$version -X $package.gitMajor=1 -X $package.gitTreeState=clean"
        flags+=" -X $package.gitMinor=$(cut -d . -f 2 <<<"$number") -X $package.buildDate=$date"
        flags+=" -X $package.gitCommit=0000000000000000000000000000000000000000"
    done
    CGO_ENABLED=0 nice -n 5 go build -C "$module" -trimpath -ldflags "$flags" -o "$out" "k8s.io/kubernetes/cmd/$program"
}

# go_program OUT CGO LDFLAGS PACKAGE MODULE@VERSION...: builds PACKAGE in a module that requires all
# of these modules.
go_program() {
    local folder
    folder=$(mktemp -d)
    go_build_in "$folder" "$@"
    rm -rf "$folder"
}

# go_build_in FOLDER OUT CGO LDFLAGS PACKAGE MODULE@VERSION...: the same in a folder that may have
# source code.
go_build_in() {
    local folder=$1 out=$2 cgo=$3 flags=$4 package=$5
    shift 5
    (
        # shellcheck disable=SC2164  # recipes run under set -e
        cd "$folder"
        go mod init quorate.dev/lab
        go get "$@"
        CGO_ENABLED=$cgo nice -n 5 go build -mod=mod -trimpath -ldflags "$flags" -o "$out" "$package"
    )
}

# go_network_programs OUT COREDNS FLANNEL MODULE@VERSION...: builds OUT/coredns and OUT/flanneld. In
# one module and with the same options they share client-go, which takes most of the time.
go_network_programs() {
    local out=$1 folder coredns=github.com/coredns/coredns flannel=github.com/flannel-io/flannel plugin
    folder=$(mktemp -d)
    # Only the plugins that kubeadm configures. Others need the libraries of several clouds.
    {
        printf 'package main\n\nimport (\n\t"%s/coremain"\n' "$coredns"
        for plugin in cache errors forward health kubernetes loadbalance loop metrics ready reload; do
            printf '\t_ "%s/plugin/%s"\n' "$coredns" "$plugin"
        done
        printf ')\n\nfunc main() { coremain.Run() }\n'
    } >"$folder/main.go"
    # flannel needs cgo. It is linked statically, because this machine's C library may be newer than
    # that of its image.
    GOFLAGS="$(go env GOFLAGS) -tags=netgo,osusergo" go_build_in "$folder" "$out/flanneld" 1 \
        "-s -w -linkmode external -extldflags -static -X $flannel/pkg/version.Version=$3" "$flannel" \
        "$coredns@$2" "$flannel@$3" "${@:4}"
    CGO_ENABLED=1 nice -n 5 go build -C "$folder" -mod=mod -trimpath -tags=netgo,osusergo -ldflags '-s -w' -o "$out/coredns" .
    rm -rf "$folder"
}

# go_pause OUT: builds the pause program, which keeps a pod's namespaces and reaps processes.
go_pause() {
    local source
    source=$(mktemp --suffix=.c)
    cat >"$source" <<'C'
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>
static void stop(int s) { (void)s; exit(0); }
static void reap(int s) { (void)s; while (waitpid(-1, NULL, WNOHANG) > 0) {} }
int main(void) {
    signal(SIGINT, stop); signal(SIGTERM, stop); signal(SIGCHLD, reap);
    for (;;) pause();
}
C
    gcc -O2 -static -s -o "$1" "$source"
    rm "$source"
}
