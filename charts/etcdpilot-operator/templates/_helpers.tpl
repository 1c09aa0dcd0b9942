{{- define "operator.labels" -}}
app.kubernetes.io/name: etcdpilot-operator
{{- end }}

{{/* A role and its binding. Without a place, they hold in all namespaces. */}}
{{- define "operator.permissions" }}
{{- $role := ternary "Role" "ClusterRole" (ne .place "") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $role }}
metadata:
  name: {{ .name }}
  {{- with .place }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- include "operator.labels" . | nindent 4 }}
rules: {{- include .rules . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $role }}Binding
metadata:
  name: {{ .name }}
  {{- with .place }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- include "operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $role }}
  name: {{ .name }}
subjects:
  - kind: ServiceAccount
    name: etcdpilot-operator
    namespace: {{ quote .home }}
{{- end }}
