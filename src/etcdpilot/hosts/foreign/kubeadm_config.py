"""Reads and changes kubeadm's ClusterConfiguration, with the kubectl of a control plane node."""

import json

from msgspec import Struct

from etcdpilot.hosts.consumer_host import LOOK_SECONDS, Runner

KEY = "ClusterConfiguration"
COPY = "/etc/kubernetes/kubeadm-config.before-etcdpilot.yaml"
KUBECTL = r"""
ask() { kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout 5s --namespace kube-system "$@"; }
"""
# Prints nothing if kubeadm has not built this node.
READ = (
    KUBECTL
    + r"""
[ -f /etc/kubernetes/admin.conf ] || exit 0
command -v kubectl >/dev/null ||
    { echo "this node has kubeadm's admin.conf, but no kubectl in $PATH" >&2; exit 1; }
ask get configmap kubeadm-config --ignore-not-found -o json || exit
printf '\0'
ask get pods --selector component=kube-apiserver -o 'jsonpath={.items[*].status.hostIP}'
"""
)
# $1 where the old configuration is kept. The input is the patch.
WRITE = (
    KUBECTL
    + rf"""
set -e
patch=$(cat)
[ -s "$1" ] || ask get configmap kubeadm-config -o 'jsonpath={{.data.{KEY}}}' >"$1"
ask patch configmap kubeadm-config --type merge --patch "$patch"
"""
)


class ConfigMap(Struct, frozen=True):
    """`api_servers`: the addresses of the nodes that have one."""

    uid: str
    version: str
    text: str
    api_servers: tuple[str, ...]


async def read_config(runner: Runner) -> ConfigMap | None:
    """None without kubeadm. HostFailed if Kubernetes does not answer, ValueError for nonsense."""
    doing = "reading the configuration of kubeadm"
    printed = await runner.run(doing, READ, patience=LOOK_SECONDS, changes=False)
    document, _, addresses = printed.decode(errors="replace").partition("\0")
    if not document.strip():
        return None
    found = json.loads(document)
    try:
        about, text = found["metadata"], found["data"][KEY]
        return ConfigMap(about["uid"], about["resourceVersion"], text, tuple(addresses.split()))
    except LookupError, TypeError:
        raise ValueError(f"the ConfigMap kubeadm-config has no {KEY}") from None


async def write_config(runner: Runner, before: ConfigMap, text: str) -> None:
    """HostFailed if somebody has changed it since it was read."""
    patch = {"metadata": {"resourceVersion": before.version}, "data": {KEY: text}}
    doing = "changing the configuration of kubeadm"
    await runner.run(doing, WRITE, COPY, stdin=[json.dumps(patch).encode()])
