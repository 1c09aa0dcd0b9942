"""The printed steps for a crashed pod, against a script that behaves like Bitnami's before 11."""

from __future__ import annotations

import pytest

from lab.kubernetes.namespaces import Namespace
from lab.probes import until
from tests.extent import only_long
from tests.kubernetes.pods import charts
from tests.kubernetes.pods.findings import finding

# With data, it updates its entry and ends if there is none. Without, it joins only with `existing`,
# and removes no old entry.
SCRIPT = """
peer="--endpoints $SERVICE --peer-urls $ETCD_INITIAL_ADVERTISE_PEER_URLS"
if [ -d $ETCD_DATA_DIR/member ]; then etcdctl member update 1234 $peer || exit 1
elif [ $ETCD_INITIAL_CLUSTER_STATE = existing ]; then etcdctl member add $ETCD_NAME $peer || exit 1
fi
exec etcd
"""


def install(namespace: Namespace, replicas: int) -> None:
    more = {"ETCD_INITIAL_CLUSTER_STATE": "new"}
    *others, stateful_set = charts.bitnami(namespace, replicas=replicas, more=more)
    stateful_set["spec"]["template"]["spec"]["containers"][0]["command"] = ["sh", "-c", SCRIPT]
    namespace.apply(*others, stateful_set)


def etcdctl(namespace: Namespace, pod: str, *words: str) -> str:
    return namespace.kubectl("exec", pod, "--", "etcdctl", *words, check=False)


@only_long
@pytest.mark.timeout(900)
def test_the_only_copy_is_shown_and_outlives_the_replacement(namespace: Namespace) -> None:
    install(namespace, 1)
    until(lambda: "OK" in etcdctl(namespace, "etcd-0", "put", "only", "here"), 180)
    old_volume = namespace.volume_of("data-etcd-0")
    install(namespace, 3)
    namespace.kubectl("delete", "pod", "etcd-0")
    until(lambda: "separate history" in finding(namespace, "etcd", "POD-004")["what"], 180)

    command = ("member", "replace", "etcd-0", "--pods", f"{namespace.name}/etcd")
    said = namespace.laptop.run(*command, code=3).stderr
    for line in map(str.strip, said.splitlines()):
        is_other_choice = line.startswith(("etcdpilot init", "etcdpilot restore"))
        if line.startswith(("kubectl ", "etcdpilot ")) and not is_other_choice:
            done = namespace.shell(line.replace("member remove", "member remove --yes"))
            print(line, done.stdout, flush=True)
    until(lambda: "OK" in etcdctl(namespace, "etcd-0", "put", "joined", "1"), 180)
    assert etcdctl(namespace, "etcd-1", "get", "joined") == "joined\n1\n"
    assert b"only" in (namespace.laptop.folder / "etcd-0.db").read_bytes()
    assert (old_volume / "data/member/snap/db").exists()
