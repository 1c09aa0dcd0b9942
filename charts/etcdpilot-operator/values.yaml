# The image of etcdpilot, as `make image` builds it. Required.
image: ""
# Manage only the clusters in these namespaces. Default: all.
watch: []
# false: an administrator has installed the definition of EtcdCluster.
definition: true

# For the operator's own pod.
imagePullSecrets: []
nodeSelector: {}
tolerations: []
resources:
  requests:
    cpu: 100m
    memory: 256Mi
