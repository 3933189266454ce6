# shellcheck shell=bash
# SSH to the nodes: a key and a configuration of the lab, which leave those in ~/.ssh alone.

ssh_up() {
    local folder=$QUORATE_LAB/ssh
    [[ ! -e $folder/config ]] || return 0
    mkdir -p "$folder/known"
    ssh-keygen -q -t ed25519 -N '' -C quorate-lab -f "$folder/key" <<<y >/dev/null
    cat >"$folder/config" <<TEXT
User root
IdentityFile $folder/key
IdentitiesOnly yes
UserKnownHostsFile $folder/known/%h
TEXT
}

# ssh_prepare NAME ROOT: gives a new node its host key, and lets the lab's key log in as root.
ssh_prepare() {
    local key=$2/etc/ssh/ssh_host_ed25519_key
    mkdir -p "$2/etc/ssh"
    ssh-keygen -q -t ed25519 -N '' -C "$1" -f "$key"
    ssh_record_host_key "$1" "$2"
    install -d -m 700 "$2/root" "$2/root/.ssh"
    install -m 600 "$QUORATE_LAB/ssh/key.pub" "$2/root/.ssh/authorized_keys"
}

# ssh_record_host_key NAME ROOT: makes the node's host key the known one of its address.
ssh_record_host_key() {
    local address
    address=$(node_address "$1")
    echo "$address $(<"$2/etc/ssh/ssh_host_ed25519_key.pub")" >"$QUORATE_LAB/ssh/known/$address"
}
