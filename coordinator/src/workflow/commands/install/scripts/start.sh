# Starts the agent, or prints why it has failed.
if ! systemctl enable --quiet --now quorate-agent.service; then
    journalctl --unit quorate-agent.service --lines 5 --output cat --no-pager
    exit 1
fi
