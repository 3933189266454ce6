# The object is before its definition on purpose.
apiVersion: lab.quorate.dev/v1
kind: Widget
metadata: {name: one}
size: small
---
apiVersion: v1
kind: ConfigMap
metadata: {name: widgets}
data: {folder: "{dir}"}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.lab.quorate.dev}
spec:
  group: lab.quorate.dev
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {size: {type: string}}}}
