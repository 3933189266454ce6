# enrol ADDRESS:PORT: waits there with the token on standard input until the coordinator claims this
# node, or the standard input ends.
IFS= read -r token
settings=/etc/quorate/agent.yaml
if [ "${1##*:}" != 7443 ] && ! grep -qs '^listen:' "$settings"; then
    mkdir -p "${settings%/*}"
    printf '\nlisten: "%s"\n' "$1" >>"$settings"
fi
# It may still run with an identity that was removed.
systemctl stop quorate-agent.service
systemctl enable --quiet quorate-agent.service
# printf is part of the shell, so the token is the argument of no process.
printf '%s\n' "$token" | quorate-agent enrol --listen "$1" &
agent=$!
exec 3<&0
{ cat <&3; kill "$agent"; } >/dev/null 2>&1 &
wait "$agent"
echo 'the identity is stored'
