contexts:
- confirm: true
  file: /home/alice/production/cluster.yaml
  name: production
  state: /home/alice/.local/share/quorate/sites/production
- confirm: false
  credentials: /home/alice/staging/alice.json
  file: /home/alice/staging/cluster.yaml
  name: staging
  state: /home/alice/.local/share/quorate/sites/staging
current: staging
formatVersion: 1
