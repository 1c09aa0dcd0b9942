"""Kubernetes' API: kubeconfigs, requests, and ports that are forwarded to pods."""
