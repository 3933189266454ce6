# shellcheck shell=sh
# Installs another package of the agent, and returns to the former one unless the new agent is
# confirmed in time. It needs neither agent, and continues after a reboot.
#
#   upgrade.sh run FORM SECONDS    what quorate-agent-upgrade.service runs
#   upgrade.sh describe FORM       prints the installed version, then the files that have it
#
# The stage is the name of the only file in stage/, so that a rename decides between a confirmation
# and the timeout: requested, installing, trial, then confirmed, or returning and returned.
set -eu
umask 022

NAME=quorate-agent
UNIT=quorate-agent-upgrade.service
SERVICES='quorate-executor.service quorate-agent.service'
# Tests have another root.
ROOT=${QUORATE_ROOT:-}
FOLDER=$ROOT/var/lib/quorate-executor/upgrade
WORK=$FOLDER/work
FORM=$2
CACHED=$ROOT/var/cache/quorate-agent/installed.$FORM

fail() { echo "$1" >&2; exit 1; }

is_at() { [ -e "$FOLDER/stage/$1" ]; }

advance() { mv "$FOLDER/stage/$1" "$FOLDER/stage/$2" && sync "$FOLDER/stage"; }

# Runs a function in a shell of its own, as `set -e` has no effect in a condition. Its output is in
# $output.
step() {
  status=0
  output=$(sh "$0" "$1" "$FORM" 2>&1) || status=$?
  [ -z "$output" ] || printf '%s\n' "$output"
  return $status
}

# give_up STAGE NEXT WHY: a full disk must not prevent the return.
give_up() {
  echo "$3"
  printf '%s\n' "$3" >"$FOLDER/why" || true
  advance "$1" "$2"
}

last_output() { printf '%s\n' "$output" | tail -n 4 | tr -s ' \t\n' ' '; }

# Runs dpkg or rpm. After a boot, automatic upgrades hold their locks for some minutes.
unlocked() {
  for _ in $(seq 300); do
    if said=$("$@" 2>&1); then printf '%s\n' "$said"; return; fi
    case $said in *'locked by'* | *'transaction lock'*) sleep 2 ;; *) break ;; esac
  done
  fail "$said"
}

# Prints the version in the package database, or nothing.
version() {
  command -v "$1" >/dev/null || return 0
  case $FORM in
  deb) dpkg-query --show --showformat '${db:Status-Status} ${Version}\n' $NAME 2>/dev/null |
    sed '/^not-installed /d; /^config-files /d; s/^[^ ]* //' ;;
  rpm) ! rpm --query --quiet $NAME || rpm --query --queryformat '%{VERSION}-%{RELEASE}\n' $NAME | tail -n 1 ;;
  esac
}

# Succeeds if the contents of a package file are installed. Builds may have the same version.
is_installed() {
  [ -f "$1" ] || return 1
  case $FORM in
  deb)
    found=$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' $NAME)
    [ "$found" = "installed $(dpkg-deb --field "$1" Version)" ] &&
      [ "$(dpkg-deb --fsys-tarfile "$1" | tar -xO --wildcards "*usr/bin/$NAME" | sha256sum)" = "$(sha256sum <"$ROOT/usr/bin/$NAME")" ]
    ;;
  rpm)
    format='%{NEVRA} %{SHA256HEADER}'
    [ "$(rpm --query --queryformat "$format" $NAME)" = "$(rpm --query --queryformat "$format" --nosignature --package "$1")" ]
    ;;
  esac 2>/dev/null
}

describe() {
  if [ "$FORM" = deb ]; then installed=$(version dpkg-query); else installed=$(version rpm); fi
  [ -n "$installed" ] || return 0
  echo "$installed"
  for file in "$CACHED" "$FOLDER/received"; do
    if is_installed "$file"; then echo "$file"; fi
  done
}

# Packs the installed files again, with the entry and the scripts of the database.
repack_deb() {
  tree=$WORK/tree
  mkdir -p "$tree/DEBIAN"
  dpkg-query --status $NAME >"$WORK/status"
  sed '/^Status:/d; /^Config-Version:/d; /^Conffiles:/d; /^ \/.* [0-9a-z]\{11,32\}\( [a-z-]*\)*$/d' "$WORK/status" >"$tree/DEBIAN/control"
  for member in $(dpkg-query --control-list $NAME); do
    dpkg-query --control-show $NAME "$member" >"$tree/DEBIAN/$member"
    chmod 755 "$tree/DEBIAN/$member"
  done
  dpkg-query --listfiles $NAME >"$WORK/files"
  while read -r path; do
    if [ -d "$ROOT$path" ]; then
      mkdir -p "$tree$path"
    elif [ -e "$ROOT$path" ]; then
      mkdir -p "$tree${path%/*}"
      cp -a "$ROOT$path" "$tree$path"
    fi
  done <"$WORK/files"
  # dpkg would take edited settings for those of the package, and replace them in the next upgrade.
  # It leaves a file alone that the package does not have.
  dpkg-query --show --showformat '${Conffiles}\n' $NAME | while read -r path digest _; do
    [ -f "$tree$path" ] || continue
    if [ "$(md5sum <"$tree$path")" = "$digest  -" ]; then echo "$path" >>"$tree/DEBIAN/conffiles"; else rm "$tree$path"; fi
  done
  dpkg-deb --build -Znone "$tree" "$WORK/former" >/dev/null
  rm -r "$tree"
}

# Only rpmbuild could pack an rpm again, so this saves the files and the header in the database.
save_rpm() {
  rpm --query --list $NAME >"$WORK/files"
  while read -r path; do
    if [ -e "$ROOT$path" ]; then echo "${path#/}"; fi
  done <"$WORK/files" >"$WORK/present"
  tar -cf "$WORK/files.tar" -C "$ROOT/" --no-recursion -T "$WORK/present"
  # SELinux lets rpmdb use pipes, but not these files.
  rpmdb --exportdb | cat >"$WORK/headers"
  digest=$(rpm --query --queryformat '%{SHA256HEADER}' $NAME)
  inside=$(LC_ALL=C grep -abo -F "$digest" "$WORK/headers" | head -n 1 | cut -d: -f1)
  [ -n "$inside" ] || fail "rpmdb --exportdb prints no header of $NAME"
  # A header has 8 magic bytes, the numbers of its entries and of its bytes, and then both.
  end=0
  while [ $end -le "$inside" ]; do
    start=$end
    # shellcheck disable=SC2046  # two numbers
    set -- $(od -An --endian=big -tu4 -j $((start + 8)) -N 8 "$WORK/headers")
    end=$((start + 16 + 16 * $1 + $2))
  done
  tail -c +$((start + 1)) "$WORK/headers" | head -c $((end - start)) >"$WORK/header"
  rm "$WORK/headers"
}

restore_rpm() {
  if rpm --query --quiet $NAME; then
    unlocked rpm --erase --justdb --allmatches --nodeps --noscripts --notriggers $NAME
  fi
  rpm --query --list --nosignature --package "$FOLDER/new" | while read -r path; do
    [ -d "$ROOT$path" ] || grep -qxF "$path" "$WORK/files" || rm -f "$ROOT$path"
  done
  tar -xpf "$WORK/files.tar" -C "$ROOT/"
  (cd "$ROOT/" && xargs -d '\n' sync <"$WORK/present")
  if command -v restorecon >/dev/null; then restorecon -i -f "$WORK/files" || true; fi
  # shellcheck disable=SC2002  # SELinux, as above
  cat "$WORK/header" | rpmdb --importdb
  rpm --query $NAME
}

# Checks the new package, and keeps all that a return needs. The machine does not change.
prepare() {
  rm -rf "$WORK"
  mkdir "$WORK"
  case $FORM in
  deb) found=$(dpkg-deb --field "$FOLDER/new" Package) ;;
  rpm) found=$(rpm --query --queryformat '%{NAME}' --nosignature --package "$FOLDER/new") ;;
  esac
  [ "$found" = $NAME ] || fail "the file is the package $found"
  case $FORM in
  deb) dpkg --get-selections $NAME >"$WORK/selection" ;;
  rpm) unlocked rpm --upgrade --test --force --nosignature "$FOLDER/new" ;;
  esac
  if is_installed "$CACHED"; then
    cp "$CACHED" "$WORK/former"
  elif [ "$FORM" = deb ]; then
    repack_deb
  else
    save_rpm
  fi
  sync "$WORK"/* "$WORK" "$FOLDER"
}

# Installs a file in place of any version, and keeps edited settings.
install_file() {
  case $FORM in
  deb)
    unlocked dpkg --force-confdef --force-confold --force-hold --install "$1"
    if grep -qw hold "$WORK/selection"; then dpkg --set-selections <"$WORK/selection"; fi
    ;;
  rpm) unlocked rpm --upgrade --force --nosignature "$1" ;;
  esac
}

install_new() { install_file "$FOLDER/new"; }

install_former() {
  if [ -e "$WORK/former" ]; then install_file "$WORK/former"; else restore_rpm; fi
}

# shellcheck disable=SC2086  # one word for each service
invocations() { systemctl show --property=InvocationID --value $SERVICES; }

# Restarts the services that have not started since $before: a policy of the machine may have kept
# the package from it. $service is the one that fails.
restart() {
  systemctl daemon-reload
  for service in $SERVICES; do
    case $before in
    *"$(systemctl show --property=InvocationID --value "$service")"*) ;;
    *) if systemctl is-active --quiet "$service"; then continue; fi ;;
    esac
    systemctl restart "$service" || return 1
  done
}

run() {
  # A shutdown then waits for dpkg or rpm.
  trap 'exit 1' TERM
  if is_at installing; then give_up installing returning 'the installation was interrupted'; fi
  if is_at requested; then
    if step prepare; then advance requested installing; else give_up requested returned "the package cannot be installed: $(last_output)"; fi
  fi
  if is_at installing; then
    before=$(invocations)
    if ! step install_new; then
      give_up installing returning "the installation failed: $(last_output)"
    elif ! restart; then
      give_up installing returning "$service did not start with the new package"
    else
      advance installing trial
    fi
  fi
  left=$(($1 * 5))
  while is_at trial && [ $left -gt 0 ]; do
    sleep 0.2
    left=$((left - 1))
  done
  if is_at trial; then
    give_up trial returning "the coordinator did not reach the new agent within $1 s" || is_at confirmed
  fi
  if is_at returning; then
    before=$(invocations)
    # systemd starts this script again if that fails.
    step install_former
    systemctl reset-failed quorate-executor.socket || true
    restart || echo "$service did not start with the former package"
    advance returning returned
  fi
  if is_at confirmed && [ -e "$FOLDER/new" ]; then
    sync "$FOLDER/stage"
    mkdir -p "${CACHED%/*}"
    mv "$FOLDER/new" "$CACHED"
    echo 'the new agent is confirmed'
  fi
  rm -rf "$WORK" "$FOLDER/new"
  systemctl disable --quiet --no-reload $UNIT || true
  rm -f "$ROOT/etc/systemd/system/$UNIT"
  systemctl daemon-reload
}

case $1 in
run) run "$3" ;;
describe | prepare | install_new | install_former) "$1" ;;
*) fail "unknown command $1" ;;
esac
