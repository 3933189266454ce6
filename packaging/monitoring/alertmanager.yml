# A configuration of Alertmanager for quorate's rules. Add your ways of notification to the
# receivers: https://prometheus.io/docs/alerting/latest/configuration/#receiver
route:
  receiver: ticket
  group_by: [cluster]
  routes:
  - matchers: [severity = critical]
    receiver: page
    group_wait: 10s
receivers:
- name: page
- name: ticket
inhibit_rules:
# A machine that is off causes one notification, and not one for each of its components.
- source_matchers: [alertname = AgentDown]
  target_matchers: ['alertname =~ "EtcdMemberDown|ApiServerDown"']
  equal: [cluster, node]
- source_matchers: [alertname = EtcdQuorumLost]
  target_matchers: ['alertname =~ "EtcdNoLeader|EtcdNoTolerance|Api.*|LoadBalancerBackendDown"']
  equal: [cluster]
- source_matchers: [alertname = CertificateExpiresNow]
  target_matchers: [alertname = CertificateExpiresSoon]
  equal: [cluster, node]
