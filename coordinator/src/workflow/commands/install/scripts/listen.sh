# listen PORT WORD: answers connections with the word, until the standard input ends. Without a
# listener, a firewall that rejects cannot be told from a port that is open.
SYSTEMD_LOG_TARGET=console SYSTEMD_LOG_LEVEL=info timeout 60 \
    systemd-socket-activate --listen "$1" --accept --inetd /bin/echo "$2" </dev/null &
listener=$!
exec 3<&0
{ cat <&3; kill "$listener"; } >/dev/null 2>&1 &
wait "$listener" || true
