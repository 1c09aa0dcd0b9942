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

priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
