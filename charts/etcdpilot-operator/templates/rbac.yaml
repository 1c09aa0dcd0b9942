{{- define "operator.rules" -}}
- {apiGroups: ["etcdpilot.invalid"], resources: [etcdclusters], verbs: [get, list, watch]}
- {apiGroups: ["etcdpilot.invalid"], resources: [etcdclusters/status], verbs: [patch]}
- {apiGroups: [""], resources: [events], verbs: [list, create]}
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
- {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
- {apiGroups: [""], resources: [pods/log], verbs: [get]}
- {apiGroups: [""], resources: [pods/portforward], verbs: [get, create]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, create, patch]}
- {apiGroups: [""], resources: [secrets], verbs: [get, create, update, patch, delete]}
- {apiGroups: [""], resources: [configmaps], verbs: [get, create, patch, delete]}
- {apiGroups: [""], resources: [services], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: ["discovery.k8s.io"], resources: [endpointslices], verbs: [list]}
- {apiGroups: ["apps"], resources: [statefulsets], verbs: [get, list, create, patch, delete]}
- {apiGroups: ["apps"], resources: [deployments], verbs: [get, patch]}
- {apiGroups: ["apps"], resources: [daemonsets], verbs: [get, patch]}
- {apiGroups: ["policy"], resources: [poddisruptionbudgets], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: ["coordination.k8s.io"], resources: [leases], verbs: [get, create, update, delete]}
{{- end }}
{{- define "operator.election" -}}
- {apiGroups: ["coordination.k8s.io"], resources: [leases], verbs: [get, create, update]}
{{- end -}}

apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcdpilot-operator
  namespace: {{ quote .Release.Namespace }}
  {{- include "operator.metadata" (dict "values" .Values "annotations" .Values.serviceAccountAnnotations) | nindent 2 }}
{{- include "operator.permissions" (dict "name" "etcdpilot-operator-election" "place" .Release.Namespace "rules" "operator.election" "root" $) }}
{{- range include "operator.watched" . | splitList "," }}
{{- include "operator.permissions" (dict "name" "etcdpilot-operator" "place" . "rules" "operator.rules" "root" $) }}
{{- end }}
