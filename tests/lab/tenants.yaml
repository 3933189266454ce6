# What others keep in a lived-in cluster. tests/tests/lab/household.rs adds their edits and Secrets.
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: worker-1}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /srv}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker-1]}]
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: worker-2}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /srv}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker-2]}]
---
# An evicted replica cannot move, so the budget allows the next drain only after its node is back.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: db
        image: registry.k8s.io/pause:3.10
        command: [/pause, tenant-db]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db, namespace: shop}
spec: {minAvailable: 1, selector: {matchLabels: {app: db}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: anywhere, namespace: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: anywhere}}
  template:
    metadata: {labels: {app: anywhere}}
    spec:
      tolerations: [{operator: Exists}]
      containers: [{name: any, image: registry.k8s.io/pause:3.10, command: [/pause, tenant-any]}]
---
apiVersion: v1
kind: Secret
metadata: {name: held, namespace: shop, finalizers: [example.org/hold]}
immutable: true
stringData: {word: open-sesame}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: broken, namespace: kube-system}
spec:
  selector: {matchLabels: {app: broken}}
  template:
    metadata: {labels: {app: broken}}
    spec:
      containers: [{name: broken, image: example.org/absent, imagePullPolicy: Never}]
---
# Its Service does not exist. With the policy Fail it rejects these requests.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy}
webhooks:
- name: policy.example.org
  failurePolicy: Ignore
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: shop, name: absent}}
  rules:
  - apiGroups: ["", certificates.k8s.io]
    apiVersions: [v1]
    operations: [CREATE]
    resources: [pods, certificatesigningrequests]
