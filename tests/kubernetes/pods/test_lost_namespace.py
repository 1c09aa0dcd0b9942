"""The namespace is deleted. Only the spec, the second store and the private key are left."""

from __future__ import annotations

import re
import shlex

import pytest

from etcdpilot.state.sealed_copy import new_key
from lab.hosts.installations.operated import OPERATOR, Operated, backup_section
from lab.support.extent import only_long

pytestmark = [only_long, pytest.mark.timeout(1800)]
SECOND = "s3://backups/second"


def record(demo: Operated, value: str) -> dict[str, str]:
    """Write with the client's first certificate, and return all keys once they are recorded."""
    with demo.writer():
        demo.run("kv", "put", value, "1")
    demo.run("kv", "put", "last", value)
    reading = ("-f", demo.file, "kv", "get", "last", "--at", "latest", "--store", SECOND)
    demo.wait("the record", lambda: value in demo.namespace.laptop.run(*reading, code=None).stdout)
    return keys_of(demo)


def keys_of(demo: Operated) -> dict[str, str]:
    found = demo.namespace.laptop.json_output("-f", demo.file, "kv", "get", "", "--prefix")
    return {each["key"]: each["value"] for each in found["kvs"]}


def wait_until_restored(demo: Operated) -> None:
    """It may be degraded until the new first store has got the old backups."""
    demo.wait("the cluster", lambda: "clusterID" in demo.status and demo.status.get("lastBackup"))
    demo.run("backup", "verify", "--repair")


def lose_namespace(demo: Operated, empty_store: str) -> None:
    namespace, spec = demo.namespace, demo.resource["spec"]
    login = namespace.get("secret", "backups") | {"metadata": {"name": "backups"}}
    namespace.delete()
    demo.wait("the deletion", lambda: namespace.name not in namespace.kubectl("get", "namespaces"))
    namespace.create(restricted=True)
    namespace.apply(login)
    demo.install_operator()
    spec["backup"]["store"] = empty_store
    spec.pop("start", None)
    namespace.apply(demo.example(**spec))
    demo.wait("the question", lambda: demo.status.get("phase") == "NotStarted")
    assert not demo.parts("pods") and not demo.parts("secrets")


def test_the_spec_or_one_command_brings_back_all_writes_and_the_cas(namespace, tmp_path_factory):
    demo, (key, public) = Operated(namespace), new_key()
    (namespace.laptop.folder / "key.txt").write_text(key)
    with backup_section(namespace, tmp_path_factory.mktemp("store")) as backup:
        backup["copy"] = backup | {"store": SECOND}
        backup |= {"stream": True, "encrypt-to": [public], "recovery-key": public}
        demo.install_operator()
        demo.create(backup=backup)
        demo.wait("a backup", lambda: demo.status.get("lastBackup"))
        signer = re.search(r"ssh-ed25519 [^\]]+", demo.run("backup", "save"))[0]
        demo.change(backup={"signed-by": [signer]})
        keys = record(demo, "green")

        lose_namespace(demo, "s3://backups/empty-1")
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "recovery"}}
        namespace.apply(secret | {"stringData": {"key": key}})
        demo.change(start={"from": "latest", "secret": "recovery"})
        demo.wait("the choice", lambda: "shows no backups" in demo.status.get("nextStep", ""))
        of_recording, _ = re.findall("kubectl (patch .*)", demo.status["nextStep"])
        namespace.kubectl(*shlex.split(of_recording))
        demo.wait("the restore", lambda: demo.parts("pvc"))
        namespace.kubectl("delete", "pods", "-l", OPERATOR, "--grace-period=1")
        wait_until_restored(demo)
        assert keys_of(demo) == keys
        keys = record(demo, "blue")

        lose_namespace(demo, "s3://backups/empty-2")
        words = ["restore", "latest", "-f", demo.file, "--decrypt-with", "key.txt"]
        # Nobody has said that the first cluster has ended, so the store has two histories.
        question = namespace.laptop.run(*words, "--yes-i-mean", "demo", code=3).stderr
        _, of_restored_cluster = re.findall("etcdpilot (restore .*)", question)
        words = of_restored_cluster.split()
        question = namespace.laptop.run(*words, "--yes-i-mean", "demo", code=3).stderr
        of_recording, _ = re.findall("etcdpilot (restore .*)", question)
        words = of_recording.split()
        question = namespace.laptop.run(*words, "--yes-i-mean", "demo", code=3).stderr
        without_first_store, _ = re.findall("etcdpilot (restore .*)", question)
        namespace.laptop.run(*without_first_store.split(), "--yes-i-mean", "demo", timeout=600)
        wait_until_restored(demo)
        assert keys_of(demo) == keys
        record(demo, "red")
