apiVersion: v2
name: etcdpilot-operator
description: The operator of etcdpilot, which builds and maintains etcd clusters
type: application
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.30.0-0"
