{{- define "operator.probes" -}}
startupProbe:
  tcpSocket: {port: metrics}
  periodSeconds: 5
  failureThreshold: 120
readinessProbe:
  tcpSocket: {port: metrics}
# It asks only the supervisor's loop. Steps run in other processes, and may take any time.
livenessProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 30
  timeoutSeconds: 20
  failureThreshold: 4
{{- end }}
{{- $image := required "The image of etcdpilot is missing. Name it: --set image=IMAGE" .Values.image }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcdpilot-operator
  namespace: {{ quote .Release.Namespace }}
  {{- include "operator.metadata" (dict "values" .Values) | nindent 2 }}
spec:
  replicas: {{ kindIs "invalid" .Values.replicas | ternary 1 .Values.replicas }}
  selector:
    matchLabels: {{- include "operator.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "operator.metadata" (dict "values" .Values "labels" .Values.podLabels "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      serviceAccountName: etcdpilot-operator
      enableServiceLinks: false
      {{- range $key := list "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: {{ quote $image }}
          imagePullPolicy: {{ .Values.imagePullPolicy | default "IfNotPresent" }}
          args:
            - operator
            - run
            - {{ printf "--image=%s" $image | quote }}
            - --folder=/work
            - --metrics-address=$(POD_IP)
            - --metrics-port=8080
            {{- range include "operator.watched" . | splitList "," | compact }}
            - {{ printf "--watch-namespace=%s" . | quote }}
            {{- end }}
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - {name: HOME, value: /work}
            - {name: TMPDIR, value: /work}
            # An emptyDir has the mode 0777, but nobody else is in this pod.
            - {name: ETCDPILOT_SAFE_DIRECTORIES, value: /work}
            {{- range $variable := .Values.env | default list }}
            {{- /* `--set` makes a number of 8080, which Kubernetes refuses here. */}}
            {{- if and (hasKey $variable "value") (not (kindIs "string" $variable.value)) }}
            {{- $_ := set $variable "value" (toJson $variable.value) }}
            {{- end }}
            - {{ toJson $variable }}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: metrics, containerPort: 8080}
          {{- range $name, $default := include "operator.probes" . | fromYaml }}
          {{- $given := get $.Values $name | default dict }}
          {{- if ne (toString $given.enabled) "false" }}
          {{ $name }}: {{- merge (omit $given "enabled") $default | toYaml | nindent 12 }}
          {{- end }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: work, mountPath: /work}
      volumes:
        - name: work
          emptyDir: { {{- with .Values.workSizeLimit }}sizeLimit: {{ quote . }}{{ end -}} }
