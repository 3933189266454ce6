# The baseline of `make bench-ansible`: Kubernetes' guide to high availability with kubeadm, with the
# modules of ansible-core. A second run changes nothing. The benchmark writes the inventory.
- name: Prepare all machines
  hosts: all
  strategy: free
  tasks:
    - name: Name the nodes
      ansible.builtin.blockinfile:
        path: /etc/hosts
        unsafe_writes: true
        block: |
          {% for node in groups['all'] %}
          {{ hostvars[node].ansible_host }} {{ node }}
          {% endfor %}
    - name: Add the key of the repository
      ansible.builtin.copy: {src: "{{ repository_key }}", dest: /etc/apt/keyrings/kubernetes.asc, mode: "644"}
    - name: Add the repository
      ansible.builtin.apt_repository:
        filename: kubernetes
        repo: deb [signed-by=/etc/apt/keyrings/kubernetes.asc] {{ repository }} /
    - name: Prepare the load balancer
      when: "'load_balancer' in group_names"
      block:
        - name: Install HAProxy
          ansible.builtin.apt: {name: haproxy, install_recommends: false}
        - name: Configure HAProxy
          ansible.builtin.template: {src: haproxy.cfg.j2, dest: /etc/haproxy/haproxy.cfg, mode: "644"}
          register: haproxy
        - name: Start HAProxy
          ansible.builtin.systemd:
            name: haproxy
            enabled: true
            state: "{{ 'restarted' if haproxy is changed else 'started' }}"
    - name: Prepare a node of Kubernetes
      when: "'load_balancer' not in group_names"
      block:
        - name: Install the packages
          ansible.builtin.apt:
            name: [containerd, runc, conntrack, socat, ethtool, iptables, nftables, kubernetes-cni,
                   "kubelet={{ package }}", "kubeadm={{ package }}", "kubectl={{ package }}"]
            install_recommends: false
        - name: Hold the packages of Kubernetes
          ansible.builtin.dpkg_selections: {name: "{{ item }}", selection: hold}
          loop: [kubelet, kubeadm, kubectl]
        - name: Write the kernel parameters
          ansible.builtin.copy:
            dest: /etc/sysctl.d/90-kubernetes.conf
            mode: "644"
            content: |
              net.ipv4.ip_forward = 1
              net.bridge.bridge-nf-call-iptables = 1
              net.bridge.bridge-nf-call-ip6tables = 1
          register: parameters
        - name: Load the kernel parameters
          ansible.builtin.command: sysctl --load /etc/sysctl.d/90-kubernetes.conf
          when: parameters is changed
        - name: Create the folder of containerd
          ansible.builtin.file: {path: /etc/containerd, state: directory, mode: "755"}
        - name: Configure containerd
          ansible.builtin.template: {src: containerd.toml.j2, dest: /etc/containerd/config.toml, mode: "644"}
          register: containerd
        - name: Start containerd
          ansible.builtin.systemd:
            name: containerd
            enabled: true
            state: "{{ 'restarted' if containerd is changed else 'started' }}"
        - name: Enable the kubelet
          ansible.builtin.systemd: {name: kubelet, enabled: true}
        - name: Import the images
          ansible.builtin.shell:
            executable: /bin/bash
            creates: /var/lib/images-{{ kubernetes }}
            cmd: |
              set -euo pipefail
              for name in {{ images }}; do
                curl -fsS "{{ archives }}/$name.tar" | ctr --namespace k8s.io images import -
              done
              touch /var/lib/images-{{ kubernetes }}
        - name: Look for a cluster
          ansible.builtin.stat: {path: /etc/kubernetes/kubelet.conf, get_checksum: false}
          register: joined

- name: Start the first control plane
  hosts: control_plane[0]
  environment: {KUBECONFIG: /etc/kubernetes/admin.conf}
  tasks:
    - name: Configure kubeadm
      ansible.builtin.template: {src: kubeadm.yaml.j2, dest: /root/kubeadm.yaml, mode: "600"}
    - name: Run kubeadm init
      ansible.builtin.command: kubeadm init --config /root/kubeadm.yaml {{ ignored }}
      when: not joined.stat.exists
    - name: Apply flannel
      ansible.builtin.command:
        cmd: kubectl apply --filename -
        stdin: "{{ lookup('ansible.builtin.file', '../flannel.yaml') }}"
      register: flannel
      changed_when: flannel.stdout is search(' created')
    - name: Let the other nodes join
      when: groups['control_plane'][1:] | union(groups['worker']) | map('extract', hostvars, ['joined', 'stat', 'exists']) is not all
      no_log: true
      block:
        - name: Upload the certificates
          ansible.builtin.command: kubeadm init phase upload-certs --upload-certs --config /root/kubeadm.yaml
          register: upload
        - name: Create a token
          ansible.builtin.command: kubeadm token create --print-join-command
          register: join

- name: Join the other control planes
  hosts: control_plane[1:]
  tasks:
    - name: Run kubeadm join, on one after the other
      ansible.builtin.command: "{{ first.join.stdout }} --control-plane --certificate-key {{ first.upload.stdout_lines[-1] }} {{ ignored }}"
      vars: {first: "{{ hostvars[groups['control_plane'][0]] }}"}
      when: not joined.stat.exists
      throttle: 1
      no_log: true

- name: Join the workers
  hosts: worker
  tasks:
    - name: Run kubeadm join
      ansible.builtin.command: "{{ hostvars[groups['control_plane'][0]].join.stdout }} {{ ignored }}"
      when: not joined.stat.exists
      no_log: true

- name: Wait for the cluster
  hosts: control_plane[0]
  tasks:
    - name: Wait until all nodes are Ready
      ansible.builtin.command: kubectl --kubeconfig /etc/kubernetes/admin.conf wait nodes --all --for condition=Ready --timeout 5m
      changed_when: false
