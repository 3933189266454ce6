# Settings of quorate-agent: /etc/quorate/agent.yaml. The lines below show the defaults.
# After a change: quorate-agent check-config && systemctl restart quorate-executor quorate-agent
# What holds for the cluster is not set here: it comes from cluster.yaml, with each order.

# Address and port where orders are taken, over mutual TLS only.
#listen: 0.0.0.0:7443

# What has to outlive the agent: which run it obeys, and the operation under way. For root alone.
#stateFolder: /var/lib/quorate-executor

# The node's key and certificate, as `quorate-agent enrol` puts them there. The folder above it has to be the user
# quorate-agent's, and the condition in quorate-agent.service has to name it.
#identityFolder: /var/lib/quorate-agent/identity

# error, warn, info or debug.
#logLevel: info

# Where `quorate serve` listens, for `quorate-agent enrol` and the unit quorate-agent-enrol.service: one
# or more of ADDRESS:7444, tried in turn.
#enrol: {coordinators: []}
