apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {{ toJson .Values.settings }}
---
# Helm comes to a Service after the ConfigMaps, so a wrong port stops an upgrade halfway.
apiVersion: v1
kind: Service
metadata: {name: store}
spec:
  ports:
  - port: {{ .Values.port }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: precious}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Mi}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shelves.store.quorate.dev}
spec:
  group: store.quorate.dev
  scope: Namespaced
  names: {kind: Shelf, plural: shelves}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema: {type: object}
{{- if .Values.extra }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: extra}
{{- end }}
