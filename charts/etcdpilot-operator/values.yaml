# The image of etcdpilot, as `make image` builds it, with its registry and its tag. Required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Manage only the clusters in these namespaces. Default: all.
watch: []
# false: an administrator has installed the definition of EtcdCluster, and the roles for its users.
definition: true
# With the definition: let the built-in roles view, edit and admin cover EtcdCluster.
userRoles: true

# One operator works at a time. A second one takes over within a minute if the first one's node fails.
replicas: 1
# There is no memory limit, because the need grows with the clusters and their recorders.
resources:
  requests:
    cpu: 100m
    memory: 256Mi
# Snapshots pass through an emptyDir. A pod that fills more than this, such as 20Gi, is evicted.
# To reserve the room on its node, also set resources.requests.ephemeral-storage.
workSizeLimit: ""

# Further variables of the operator, as in a container. With HTTPS_PROXY, list Kubernetes' API server in NO_PROXY.
env: []
envFrom: []

# For the Prometheus Operator. `labels` are those by which your Prometheus selects such objects.
podMonitor: {enabled: false, labels: {}}
# Alerts if no operator works. It outlasts `helm uninstall`, as the clusters do.
prometheusRule: {enabled: false, labels: {}}

# Timings that replace the defaults, such as {periodSeconds: 60}. {enabled: false} removes a probe.
startupProbe: {}
readinessProbe: {}
livenessProbe: {}

# For all objects of the chart but the definition, and for the operator's pod.
commonLabels: {}
commonAnnotations: {}
# For the operator's pod only.
podLabels: {}
podAnnotations: {}
# For its ServiceAccount only.
serviceAccountAnnotations: {}

priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
