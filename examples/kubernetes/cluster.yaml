# Three members with mutual TLS, for the operator (docs/deploy/operator.md):
#     kubectl apply -f examples/kubernetes/cluster.yaml
apiVersion: etcdpilot.invalid/v1alpha1
kind: EtcdCluster
metadata:
  name: demo
spec:
  members: 3  # each on a node of its own
  etcd:
    version: 3.6.18
  hosts:
    kubernetes:
      storage: {size: 8Gi}
  upkeep:
    automatic: [certificates, defragment, replace]  # replace: a member that has lost its volume
    repair-after: 5m
