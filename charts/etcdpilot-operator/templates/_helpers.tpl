{{/*
`helm upgrade --reuse-values` brings the values of an earlier chart, and none of today's defaults.
So each template must also work if a value is missing.
*/}}

{{- define "operator.selector" -}}
app.kubernetes.io/name: etcdpilot-operator
{{- end }}

{{/* Labels and annotations of an object. `labels` and `annotations` are its own. */}}
{{- define "operator.metadata" -}}
{{- $selector := include "operator.selector" . | fromYaml }}
{{- $labels := merge (dict) $selector (.labels | default dict) (.values.commonLabels | default dict) }}
{{- $annotations := merge (dict) (.annotations | default dict) (.values.commonAnnotations | default dict) -}}
labels: {{- include "operator.strings" $labels }}
{{- with $annotations }}
annotations: {{- include "operator.strings" . }}
{{- end }}
{{- end }}

{{/* `--set` makes a number of 8080 and a boolean of true, which Kubernetes refuses here. */}}
{{- define "operator.strings" }}
{{- range $key, $value := . }}
  {{ quote $key }}: {{ kindIs "string" $value | ternary $value (toJson $value) | toJson }}
{{- end }}
{{- end }}

{{/* The watched namespaces, separated by commas. */}}
{{- define "operator.watched" -}}
{{ .Values.watch | default list | toStrings | uniq | sortAlpha | join "," }}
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
  {{- include "operator.metadata" (dict "values" .root.Values) | nindent 2 }}
rules: {{- include .rules . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $role }}Binding
metadata:
  name: {{ .name }}
  {{- with .place }}
  namespace: {{ quote . }}
  {{- end }}
  {{- include "operator.metadata" (dict "values" .root.Values) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $role }}
  name: {{ .name }}
subjects:
  - kind: ServiceAccount
    name: etcdpilot-operator
    namespace: {{ quote .root.Release.Namespace }}
{{- end }}
