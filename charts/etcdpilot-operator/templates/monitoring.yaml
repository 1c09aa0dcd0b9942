{{- $podMonitor := .Values.podMonitor | default dict }}
{{- $rule := .Values.prometheusRule | default dict -}}
apiVersion: v1
kind: Service
metadata:
  name: etcdpilot-operator
  namespace: {{ quote .Release.Namespace }}
  {{- include "operator.metadata" (dict "values" .Values) | nindent 2 }}
spec:
  clusterIP: None
  selector: {{- include "operator.selector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 8080, targetPort: metrics}
{{- if $podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: etcdpilot-operator
  namespace: {{ quote .Release.Namespace }}
  {{- include "operator.metadata" (dict "values" .Values "labels" $podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "operator.selector" . | nindent 6 }}
  podMetricsEndpoints:
    # The label `namespace` of a cluster's metrics must stay that of the cluster.
    - {port: metrics, honorLabels: true}
{{- end }}
{{- if $rule.enabled }}
{{- $kept := dict "helm.sh/resource-policy" "keep" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: etcdpilot-operator
  namespace: {{ quote .Release.Namespace }}
  {{- include "operator.metadata" (dict "values" .Values "labels" $rule.labels "annotations" $kept) | nindent 2 }}
spec:
  groups:
    - name: etcdpilot-operator
      rules:
        - alert: EtcdpilotOperatorMissing
          expr: absent(etcdpilot_operator_leader{namespace={{ quote .Release.Namespace }}} == 1)
          for: 10m
          labels: {severity: critical, namespace: {{ quote .Release.Namespace }}}
          annotations:
            summary: No etcdpilot operator works in {{ .Release.Namespace }}, or Prometheus cannot scrape it.
            description: >-
              Members keep running, but nothing backs them up, repairs them or renews their certificates.
              The status of each EtcdCluster is outdated, also if it says Ready.
              To see why: kubectl describe -n {{ .Release.Namespace }} deployment,pods -l app.kubernetes.io/name=etcdpilot-operator
{{- end }}
