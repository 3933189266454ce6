# Removes Kubernetes from a machine, and etcd if the first argument is `member`. The second one is
# `node` if the data of etcd stay in before-TIME, `machine` if they do not, and `cluster` if all nodes
# are reset, and may form a new cluster. The third one is the folder of etcd. Packages and containerd stay.
# It can be interrupted and run again.
set -eu

stop() {
  if systemctl cat "$1" >/dev/null 2>&1; then systemctl disable --now "$1"; fi
}

# A running backup would write its record afterwards.
stop quorate-backup.timer
systemctl stop quorate-backup.service || true

if [ "$2" = cluster ]; then
  # kubeadm would wait for an API server that is gone.
  rm -f /etc/kubernetes/admin.conf
fi

systemctl stop quorate-first-start.service 2>/dev/null || true

if command -v kubeadm >/dev/null; then
  # The member was removed from etcd before.
  kubeadm reset --force --skip-phases=remove-etcd-member \
    --cri-socket=unix:///run/containerd/containerd.sock
fi

rm -f /var/lib/quorate-executor/watched.json /var/lib/quorate-executor/drift.json
rm -rf /var/lib/quorate-executor/hooks /var/lib/quorate-executor/additions/certificates \
  /var/lib/quorate-executor/working \
  /var/lib/quorate-executor/additions/shutdown \
  /var/lib/quorate-executor/additions/static-pods

# What kubeadm leaves behind.
for link in cni0 flannel.1 flannel-v6.1 kube-ipvs0 cilium_host cilium_vxlan vxlan.calico vxlan-v6.calico; do
  if [ -e "/sys/class/net/$link" ]; then ip link delete "$link"; fi
done
for family in iptables ip6tables; do
  if command -v "$family-save" >/dev/null; then
    rules=$("$family-save" | grep -v -e KUBE- -e FLANNEL- -e CNI- -e CILIUM -e cali- || true)
    printf '%s\n' "$rules" | "$family-restore"
  fi
done
if command -v nft >/dev/null; then
  for family in ip ip6; do nft delete table "$family" kube-proxy 2>/dev/null || true; done
fi
# Without their pins, the kernel detaches the BPF programs of Cilium.
rm -rf /sys/fs/bpf/cilium /run/cilium/state /etc/cni/net.d/*cilium* /etc/cni/net.d/*calico*
rm -rf /etc/cni/net.d/*flannel* /var/lib/cni /run/flannel /etc/kubernetes/files /etc/kubernetes/rendered

grep -ls '^# Written by quorate' /etc/containerd/certs.d/*/hosts.toml | xargs -r rm

# The password is that of all repositories of the site. The local repository stays.
for file in /etc/quorate/backup.*; do
  # The next cluster needs the administrator's credentials for the repository.
  if [ "$2 $file" != 'cluster /etc/quorate/backup.env' ]; then rm -rf "$file"; fi
done
rm -rf /etc/systemd/system/quorate-backup.timer.d /var/lib/quorate-backup/work \
  /var/lib/quorate-executor/backup.json
rm -rf /var/lib/quorate-executor/restore.json "${3:?}"/restored-* "$3/first-start"
rm -f /var/lib/quorate-executor/etcd-identity.json /etc/systemd/system/kubelet.service.d/quorate-etcd.conf \
  /etc/systemd/system/kubelet.service.d/00-quorate-pings.conf

if [ "$1" = member ]; then
  if [ -e /etc/etcd/etcd.yaml ]; then stop etcd; fi
  # A start without data leaves a database of zeros, which must not displace an earlier copy.
  filled=$(find "$3/member" -type f -exec cat {} + 2>/dev/null | tr -d '\0' | head -c 65536 | wc -c)
  if [ "$2" = node ] && [ "$filled" -eq 65536 ]; then
    # The newest earlier copy stays too.
    rmdir "$3"/before-* 2>/dev/null || true
    find "$3/" -mindepth 1 -maxdepth 1 -name 'before-*' | sort | head -n -1 | xargs -r -d '\n' rm -rf
    aside=$3/before-$(date -u +%Y%m%dT%H%M%SZ)
    mkdir -p "$aside"
    chmod 700 "$aside"
    mv -T "$3/member" "$aside/member"
  fi
  # server.key is also valid for clients of the other members.
  rm -rf "${3:?}/member" /etc/systemd/system/etcd.service /etc/etcd/etcd.yaml /etc/kubernetes/pki
fi
if [ "$2" != node ]; then
  rm -rf "${3:?}"/before-* /etc/quorate/applied-cluster.yaml /var/lib/quorate-executor/replaced /var/cache/quorate-backup
fi

# keepalived would claim the virtual IP address again at the next boot.
while read -r service file; do
  if head -n 1 "$file" 2>/dev/null | grep -q '^# Written by quorate'; then
    stop "$service"
    rm "$file"
  fi
done <<'FILES'
keepalived /etc/keepalived/keepalived.conf
haproxy /etc/haproxy/haproxy.cfg
nginx /etc/nginx/nginx.conf
FILES

if [ "$2" = cluster ]; then
  # A static pod of the next cluster has the same folder for its logs, by which restarts are counted.
  rm -rf /var/log/pods/* /var/log/containers/*.log
  rm -rf /var/lib/quorate-executor/receipt.json \
    /run/quorate/backup-requested /run/quorate/etcd-defragmented /run/quorate/registered-again
  systemctl daemon-reload
fi
