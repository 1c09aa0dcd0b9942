"""A change with which the container of etcd is killed five seconds after each start."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from lab.hosts.installations.operated import Operated
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import PodCluster, until

pytestmark = [only_long, pytest.mark.timeout(1200)]
# Runs on a test node, and sees only its processes.
KILL = """for process in $(grep -la -e '--max-txn-ops=66[6]' /proc/[0-9]*/cmdline | cut -d / -f 3); do
  sleep 5 && kill -KILL "$process" &
done; wait"""


@contextmanager
def option_is_fatal(namespace: Namespace) -> Iterator[None]:
    is_over, playground = threading.Event(), namespace.playground

    def keep_killing(node: str) -> None:
        while not is_over.wait(0.5):
            playground.lab.host(node).run(KILL)

    threads = [threading.Thread(target=keep_killing, args=(x.name,)) for x in playground.nodes]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        is_over.set()
        for thread in threads:
            thread.join()


def test_the_operator_rolls_one_member_back_and_refuses_in_later_rounds(namespace: Namespace):
    demo = Operated(namespace)
    demo.install_operator()
    demo.create()
    before = demo.parts("pods")
    with option_is_fatal(namespace):
        demo.change(etcd={"watch-after-change": None, "options": {"max-txn-ops": 666}})
        demo.wait("the refusal", lambda: "I29" in demo.condition("Degraded").get("message", ""))
        demo.change(etcd={"options": {"max-txn-ops": None}})
        demo.wait_until_healthy()
    assert len(before.items() & demo.parts("pods").items()) == 2


def test_if_all_members_end_later_the_corrected_file_and_one_apply_are_enough(namespace: Namespace):
    cluster = PodCluster(namespace).describe()
    text = cluster.laptop.file.read_text()
    cluster.laptop.edit(("  options:\n", "  options:\n    max-txn-ops: 666\n"))
    cluster.build().run("kv", "put", "kept", "yes")

    def all_have_ended() -> bool:
        pods = cluster.pods().values()
        return all(pod["status"]["containerStatuses"][0]["restartCount"] > 1 for pod in pods)

    with option_is_fatal(namespace):
        until(all_have_ended, 240)
        cluster.laptop.write(text)
        cluster.run("apply", "--yes")
        cluster.require_nothing_to_do()
    assert "yes" in cluster.run("kv", "get", "kept")
