"""The etcd on a node of kubeadm."""

from __future__ import annotations

FLAGS = (
    "--advertise-client-urls=https://10.0.0.5:2379 --trusted-ca-file=/pki/etcd/ca.crt "
    "--cert-file=/pki/etcd/server.crt --key-file=/pki/etcd/server.key"
)
KUBEADM = f"""
spec:
  containers:
  - command:
    - etcd
{chr(10).join(f"    - {flag}" for flag in FLAGS.split())}
    - --initial-cluster=a=https://10.0.0.5:2380,b=https://10.0.0.6:2380
"""
