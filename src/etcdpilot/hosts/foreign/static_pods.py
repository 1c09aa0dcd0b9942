"""The scripts that stop and start the static pods of kubeadm, and what they print.

A pod is stopped by moving its manifest to /etc/kubernetes, as the guides of Kubernetes do. That is
not enough: a kubelet that has not reached an API server since its start ends no pod, and one that
waits for a hanging API server may start a container late. So the kubelet is restarted, after which
it does not know the pod, and the process gets its signal from here. The restart also ends the
back-off of a crash loop, which lasts up to five minutes. It does not disturb other pods.

The kubelet also reads copies such as etcd.yaml.backup. Beside one, each stop is refused: the pod
would come back, and moving the copy too could change its options or its data at the next start.
"""

import base64
import json

from msgspec import Struct

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.consumer_host import LOOK_SECONDS, Runner
from etcdpilot.hosts.host_interface import STACK
from etcdpilot.hosts.scripts.etcd_search import POD_PROCESS
from etcdpilot.hosts.scripts.script_output import Answers
from etcdpilot.model.spec.managers import MANIFESTS
from etcdpilot.model.state.kubeadm_node_state import CONTROL_PLANE

STOP_SECONDS = 150.0
RENEW_SECONDS = 300.0

# manifest_of NAME: prints where its manifest is, also if a person has moved it.
# copies_of NAME…: prints the other files of the kubelet with these pods. Under another name of the
# pod, a copy has the same program, or in the case of etcd the same peer port.
# processes_of NAME: the kernel keeps 15 characters of a name. Clusters that run inside this one
# have the same programs, but not the network of the node.
FUNCTIONS = (
    POD_PROCESS
    + rf"""
# shellcheck disable=SC2034 # only some scripts stop the control plane
manifests={MANIFESTS} control_plane='{" ".join(CONTROL_PLANE)}'
"""
    + script_beside(__file__, "static_pods.sh")
)

# Changes nothing, and fails if a stop would be refused.
CAN_STOP = f"""{FUNCTIONS}
# shellcheck disable=SC2086 # a list of names
refuse_copies etcd $control_plane
"""

# Like the kubelet, it gives etcd 30 seconds.
STOP_ETCD = (
    FUNCTIONS
    + r"""
refuse_copies etcd
[ -f "$manifests/etcd.yaml" ] || [ -n "$(pod_process)" ] || exit 0
# shellcheck disable=SC2046 # a PID, or none
park etcd && sync -- /etc/kubernetes "$manifests" && systemctl try-restart kubelet && end 300 $(pod_process)
"""
)

START_ETCD = (
    FUNCTIONS
    + r"""
[ -n "$(manifest_of etcd)" ] || { echo "there is no etcd.yaml in $manifests or /etc/kubernetes" >&2; exit 1; }
unpark etcd && sync -- "$manifests" && systemctl start kubelet
"""
)

# The manifest stays, so the kubelet starts it again whatever happens to etcdpilot. Its new ctime
# tells `doctor` that a command has caused this restart.
RESTART_ETCD = (
    FUNCTIONS
    + r"""
# shellcheck disable=SC2046 # a PID, or none
unpark etcd && systemctl start kubelet && end 300 $(pod_process) && touch -a -c -- "$manifests/etcd.yaml"
"""
)

# An API server has nothing to save, and one without etcd does not end by itself.
STOP_CONTROL_PLANE = (
    CAN_STOP
    + r"""
for each in $control_plane; do park "$each" || exit; done
# shellcheck disable=SC2046,SC2086 # lists of names and of PIDs
sync -- /etc/kubernetes && systemctl try-restart kubelet && end 30 $(processes_of $control_plane)
"""
)

# The kubelet has objects in memory, too. It restarts before the new data is served.
START_CONTROL_PLANE = (
    FUNCTIONS
    + r"""
for each in $control_plane; do unpark "$each" || exit; done
sync -- "$manifests" || exit
[ -n "$(processes_of kube-apiserver)" ] || systemctl restart kubelet
"""
)

NO_CLIENT = "it runs, but its node has no kubectl, curl or openssl to ask it"
# Prints why the API server of this node is not ready. One that rejects admin.conf counts as ready,
# unless it has just started: it forbids everything until it has read the roles.
API_PROBLEM = (
    FUNCTIONS
    + f"no_client='{NO_CLIENT}'"
    + r"""
[ -f "$manifests/kube-apiserver.yaml" ] || exit 0
[ -n "$(processes_of kube-apiserver)" ] || { echo 'the kubelet has not started it yet'; exit 0; }
own=$(sed -n 's/.*kube-apiserver.advertise-address.endpoint: *//p' "$manifests/kube-apiserver.yaml" | tr -d "'\"\r")
if command -v kubectl >/dev/null; then
    said=$(kubectl --kubeconfig /etc/kubernetes/admin.conf ${own:+--server "https://$own"} --request-timeout 5s \
        get --raw /readyz 2>&1)
elif command -v curl >/dev/null; then
    said=$(curl -sSk -m 5 "https://${own:-127.0.0.1:6443}/readyz" 2>&1)
elif command -v openssl >/dev/null; then
    said=$(printf 'GET /readyz HTTP/1.0\r\n\r\n' |
        timeout 5 openssl s_client -quiet -connect "${own:-127.0.0.1:6443}" 2>/dev/null | sed '1,/^\r*$/d')
else
    said=$no_client
fi
case $said in
ok | *Unauthorized* | *'must be logged in'*) ;;
*Forbidden*)
    for pid in $(processes_of kube-apiserver); do
        [ -z "$(find "/proc/$pid" -maxdepth 0 -mmin -1)" ] || echo 'it has not read its roles yet'
    done
    ;;
*'[-]'*) printf 'its check %s fails\n' "$(printf %s "$said" | grep -o '\[-\][^ ]*' | head -n 1 | cut -c 4-)" ;;
*) printf '%s\n' "${said:-it does not answer}" | tail -n 1 ;;
esac
"""
)

# $1 the directory of certificates, $2 `offline` if no API server can answer; then kubeadm's names.
# kubeadm asks the cluster for the lifetime, and would wait for a hanging API server each time.
RENEW = r"""
directory=$1 config=/etc/kubernetes/admin.conf
[ "$2" != offline ] || config=/dev/null
shift 2
for name; do
    said=$(timeout 30 kubeadm certs renew "$name" --cert-dir "$directory" --kubeconfig "$config" 2>&1) ||
        said=$(kubeadm certs renew "$name" --cert-dir "$directory" --kubeconfig /dev/null 2>&1) ||
        { printf '%s\n' "$said" | tail -n 3 >&2; exit 1; }
done
sync -f -- "$directory"
"""

# $1 the unit that takes backups, $2 `log` to print the log of a running etcd too.
LOOK = (
    FUNCTIONS
    + r"""
say() { printf '%s\0' "$@"; }
place=$(manifest_of etcd)
[ -z "$place" ] || say manifest "$place" text "$(head -c 1000000 -- "$place" | base64 -w 0)"
for each in $control_plane; do
    case $(manifest_of "$each") in
    '') ;;
    "$manifests/$each.yaml") say active "$each" ;;
    *) say parked "$each" ;;
    esac
done
# shellcheck disable=SC2086 # a list of names
copies_of etcd $control_plane | while IFS= read -r each; do say copy "$each"; done
say api "$(processes_of kube-apiserver)" kubelet "$(systemctl is-active kubelet)"
[ -f "/etc/systemd/system/$1" ] && systemctl -q is-failed -- "$1" && say backup "$1"
log=$(ls -t /var/log/pods/kube-system_etcd-*/etcd/*.log 2>/dev/null | head -n 1)
if [ -n "$log" ] && { [ -n "$2" ] || [ -z "$(pod_process)" ]; }; then
    say log "$(tail -n 2000 -- "$log" | sed -E 's/^[^ ]+ std(out|err) [FP] ?//' | grep -avE '@STACK@' | tail -n 40)"
fi
exit 0
""".replace("@STACK@", STACK)
)

CONFIG_KEY = "ClusterConfiguration"
CONFIG_COPY = "/etc/kubernetes/kubeadm-config.before-etcdpilot.yaml"
KUBECTL = r"""
ask() { kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout 5s --namespace kube-system "$@"; }
"""
# Prints nothing if kubeadm has not built this node.
READ_CONFIG = (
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
WRITE_CONFIG = (
    KUBECTL
    + rf"""
set -e
patch=$(cat)
[ -s "$1" ] || ask get configmap kubeadm-config -o 'jsonpath={{.data.{CONFIG_KEY}}}' >"$1"
ask patch configmap kubeadm-config --type merge --patch "$patch"
"""
)


def manifest_text(pods: Answers) -> str:
    """Return the manifest of etcd from the output of LOOK. ValueError if that is not complete."""
    if not pods["kubelet"]:
        raise ValueError("its answer is not complete")
    return base64.b64decode(pods.first("text")).decode("utf-8-sig", errors="replace")


class ConfigMap(Struct, frozen=True):
    """`api_servers`: the addresses of the nodes that have one."""

    uid: str
    version: str
    text: str
    api_servers: tuple[str, ...]


async def read_config(runner: Runner) -> ConfigMap | None:
    """None without kubeadm. HostFailed if Kubernetes does not answer, ValueError for nonsense."""
    doing = "reading the configuration of kubeadm"
    printed = await runner.run(doing, READ_CONFIG, patience=LOOK_SECONDS, changes=False)
    document, _, addresses = printed.decode(errors="replace").partition("\0")
    if not document.strip():
        return None
    found = json.loads(document)
    try:
        about, text = found["metadata"], found["data"][CONFIG_KEY]
        return ConfigMap(about["uid"], about["resourceVersion"], text, tuple(addresses.split()))
    except LookupError, TypeError:
        raise ValueError(f"the ConfigMap kubeadm-config has no {CONFIG_KEY}") from None


async def write_config(runner: Runner, before: ConfigMap, text: str) -> None:
    """HostFailed if somebody has changed it since it was read."""
    patch = {"metadata": {"resourceVersion": before.version}, "data": {CONFIG_KEY: text}}
    doing = "changing the configuration of kubeadm"
    await runner.run(doing, WRITE_CONFIG, CONFIG_COPY, stdin=[json.dumps(patch).encode()])
