{{- define "operator.view" -}}
- {apiGroups: ["etcdpilot.invalid"], resources: [etcdclusters], verbs: [get, list, watch]}
- {apiGroups: ["etcdpilot.invalid"], resources: [etcdclusters/status], verbs: [get]}
- {apiGroups: ["etcdpilot.invalid"], resources: [etcdclusters/scale], verbs: [get]}
{{- end }}
{{- define "operator.edit" -}}
- {apiGroups: ["etcdpilot.invalid"], resources: [etcdclusters], verbs: [create, update, patch, delete, deletecollection]}
- {apiGroups: ["etcdpilot.invalid"], resources: [etcdclusters/scale], verbs: [update, patch]}
{{- end }}

{{- /* They are bound to nobody. Kubernetes adds `view` to `edit`, and `edit` to `admin`. */}}
{{- if and .Values.definition (ne (toString .Values.userRoles) "false") }}
{{- range $role := list "view" "edit" }}
{{- $labels := dict (print "rbac.authorization.k8s.io/aggregate-to-" $role) "true" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: etcdpilot-operator-{{ $role }}
  {{- include "operator.metadata" (dict "values" $.Values "labels" $labels) | nindent 2 }}
rules: {{- include (print "operator." $role) . | nindent 2 }}
{{- end }}
{{- end }}
