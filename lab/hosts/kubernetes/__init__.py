"""A real Kubernetes on test hosts: kubeadm, kubelets and containerd, with etcd in static pods.

    with Kubeadm.up(nodes=3) as cluster:
        cluster.kubectl("get pods --all-namespaces")
        cluster.lab.host("h3").power_cut()

It pulls no image, and changes nothing on this machine. Read `cluster.py` first.
"""
