# install FORM SHA256: installs the package on standard input, and keeps it as a way back for the
# next upgrade of the agent.
folder=/var/cache/quorate-agent
package=$folder/new.$1
log=$folder/install.log
mkdir -p "$folder"
# The script of an interrupted command may still be running.
exec 9>"$folder/install.lock"
flock 9
cat >"$package"
if [ "$(sha256sum <"$package")" != "$2  -" ]; then
    rm "$package"
    echo 'the package has arrived incomplete'
    exit 1
fi

by_apt() {
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install --yes --no-remove --reinstall \
        -o DPkg::Lock::Timeout=300 -o DPkg::Options::=--force-confold "$package"
}

# Repositories are read only if a dependency is missing, because a node may have none.
install_package() {
    case $1 in
    deb) by_apt || { apt-get update; by_apt; } ;;
    rpm) rpm --upgrade --replacepkgs "$package" || dnf install --assumeyes "$package" ;;
    esac
}

# The output goes to a file: a lost connection must not interrupt the package manager.
if ! install_package "$1" >"$log" 2>&1 </dev/null 9>&-; then
    tail -n 5 "$log"
    echo "the whole output is in $log"
    exit 1
fi
mv "$package" "$folder/installed.$1"
systemctl daemon-reload
