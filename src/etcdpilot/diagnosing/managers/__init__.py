"""The rules for members that a container engine, kubeadm, k3s, RKE2 or k0s runs."""
