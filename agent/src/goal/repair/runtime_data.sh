# Replaces the data of containerd: STAGE DIRECTORY-FOR-THE-PREVIOUS-DATA MARKER
# `begin` is followed by `undo` or `finish`. Each can be interrupted and run again.
set -eu
aside=${2:?} root=${2%/*} marker=${3:?}
tasks=/run/containerd/io.containerd.runtime.v2.task
guard=/run/systemd/system/kubelet.service.d/quorate-runtime.conf

move() {
  for directory in "$1"/io.containerd.*; do
    if [ -e "$directory" ]; then mv -T "$directory" "$2/${directory##*/}"; fi
  done
}

release() {
  rm -f "$marker" "$guard"
  systemctl daemon-reload
  systemctl reset-failed containerd kubelet || true
  systemctl start --no-block containerd kubelet
}

refuse() {
  echo "$1" >&2
  exit 1
}

containers() { runc --root /run/containerd/runc/k8s.io "$@"; }

# The end of a sandbox kills the containers that share its processes.
applications() {
  containers list | while read -r id pid status _; do
    if [ "$status" = running ] && ! grep -qsx pause "/proc/$pid/comm"; then echo "$id"; fi
  done
}

case $1 in
begin)
  # Docker and nerdctl keep their containers in the same database.
  for namespace in "$tasks"/* "$root"/io.containerd.runtime.v2.task/*; do
    if [ "${namespace##*/}" != k8s.io ] && [ -d "$namespace" ]; then
      refuse "containerd also has the namespace ${namespace##*/}, which is not that of Kubernetes"
    fi
  done
  known=$(containers list --quiet)
  for task in "$tasks"/k8s.io/*; do
    if [ -d "$task" ] && ! echo "$known" | grep -qx "${task##*/}"; then
      refuse "runc cannot stop the container ${task##*/}, which has another runtime: reboot the node first"
    fi
  done
  # The kubelet would start each pod a second time.
  mkdir -p "${guard%/*}"
  printf '[Unit]\nConditionPathExists=!%s\n' "$marker" >"$guard"
  systemctl daemon-reload
  systemctl stop kubelet containerd
  if [ ! -e "$aside/complete" ]; then
    # Both copies share the disk, and the kubelet evicts pods if less than 15 % of it are free.
    spare=$(df -Pk "$root" | awk 'NR == 2 { printf "%.0f", $4 - ($3 + $4) * 0.15 }')
    [ "$(du -skx "$root" | cut -f 1)" -lt "$spare" ] || refuse "$root has no room for a second copy of its images"
    install -d -m 700 "$aside"
    move "$root" "$aside"
    # containerd would unmount the containers that its new database lacks.
    if [ -e "$tasks" ]; then mv -T "$tasks" "$tasks.lost"; fi
    touch "$aside/complete"
  fi
  systemctl reset-failed containerd || true
  systemctl start containerd
  ;;
undo)
  systemctl stop containerd
  if [ -e "$aside/complete" ]; then rm -rf --one-file-system "$root"/io.containerd.* "$aside/complete"; fi
  if [ -e "$tasks.lost" ]; then
    rmdir "$tasks"/* 2>/dev/null || true
    mv -T "$tasks.lost" "$tasks"
  fi
  if [ -e "$aside" ]; then
    move "$aside" "$root"
    rmdir "$aside"
  fi
  release
  ;;
finish)
  for id in $(applications); do containers kill "$id" TERM || true; done
  for _ in $(seq "$(cat "$aside/committed")"); do
    [ -n "$(applications)" ] || break
    sleep 1
  done
  for id in $(containers list --quiet); do containers delete --force "$id"; done
  # Their shims are all that is left in the unit.
  systemctl kill --signal=KILL containerd || true
  for call in "${0%/*}"/*.del; do
    [ -e "$call" ] || continue
    {
      read -r plugin; read -r id; read -r netns; read -r interface; read -r arguments
      # A plugin whose own pod has just stopped frees the address at its next start.
      CNI_COMMAND=DEL CNI_PATH=/opt/cni/bin CNI_CONTAINERID=$id CNI_NETNS=$netns CNI_IFNAME=$interface CNI_ARGS=$arguments \
        timeout 3 "/opt/cni/bin/${plugin##*/}" || true
      rm -f /var/lib/cni/results/*-"$id"-*
    } <"$call"
  done
  for network in /run/netns/cni-*; do
    if [ -e "$network" ]; then ip netns delete "${network##*/}"; fi
  done
  findmnt --raw --noheadings --output TARGET | grep '^/run/containerd/io\.containerd\.' | sort -r | xargs -r umount --lazy
  rm -rf --one-file-system "$tasks.lost"
  release
  ;;
esac
