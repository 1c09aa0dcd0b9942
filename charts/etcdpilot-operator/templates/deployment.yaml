{{- $image := required "The image of etcdpilot is missing. Name it: --set image=IMAGE" .Values.image }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcdpilot-operator
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "operator.labels" . | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "operator.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "operator.labels" . | nindent 8 }}
    spec:
      serviceAccountName: etcdpilot-operator
      enableServiceLinks: false
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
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
          imagePullPolicy: IfNotPresent
          args:
            - operator
            - run
            - {{ printf "--image=%s" $image | quote }}
            - --folder=/work
            - --metrics-address=$(POD_IP)
            - --metrics-port=8080
            {{- range .Values.watch | uniq | sortAlpha }}
            - {{ printf "--watch=%s" . | quote }}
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
          ports:
            - {name: metrics, containerPort: 8080}
          readinessProbe:
            tcpSocket: {port: metrics}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: work, mountPath: /work}
      volumes:
        - {name: work, emptyDir: {}}
