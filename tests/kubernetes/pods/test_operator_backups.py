"""An operator with its usual manifests, for all namespaces, keeps encrypted and continuous backups
of a cluster in another namespace. The tests share that cluster, and follow each other."""

from __future__ import annotations

import shutil
from collections.abc import Iterator

import pytest

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.hosts.installations.operated import OPERATOR, Operated, backup_section
from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import only_long

pytestmark = [only_long, pytest.mark.timeout(1500)]
HOME = "etcdpilot"


@pytest.fixture(scope="module")
def demo(kubernetes, tmp_path_factory) -> Iterator[Operated]:
    with (
        kubernetes.namespace(tmp_path_factory.mktemp("laptop")) as namespace,
        backup_section(namespace, tmp_path_factory.mktemp("store")) as backup,
    ):
        manifests = f"etcdpilot operator manifests --image {kubernetes.image()}"
        if Playground.kept():  # it must not take the clusters of other users
            manifests += f" --watch-namespace {namespace.name}"
        cluster = Operated(namespace)
        cluster.define()
        namespace.shell(f"{manifests} | kubectl apply -f -")
        try:
            (namespace.laptop.folder / "key.txt").write_text(key := new_identity())
            (namespace.laptop.folder / "key.txt").chmod(0o600)
            public = public_key_of(key)
            backup["copy"] = backup | {"store": "s3://backups/copy"}
            backup |= {"stream": True, "encrypt-to": [public], "recovery-key": public}
            cluster.create(etcd={"version": kubernetes.release("3.5")}, backup=backup)
            yield cluster
        finally:
            print(kubernetes.kubectl("logs", "-n", HOME, "-l", OPERATOR, "--tail=60"))
            namespace.shell(f"{manifests} --only operator | kubectl delete -f -")


def put_and_wait_for_recorder(demo: Operated, key: str, value: str) -> int:
    laptop = demo.namespace.laptop
    demo.run("kv", "put", key, value)
    reading = ("-f", demo.file, "kv", "get", key, "--at", "latest")
    demo.wait(f"the record of {value}", lambda: value in laptop.run(*reading, code=None).stdout)
    return int(laptop.json_output("-f", demo.file, "kv", "get", key)["kvs"][0]["mod_revision"])


def periods(demo: Operated, *options: str) -> list[dict[str, object]]:
    return demo.namespace.laptop.json_output(
        "-f", demo.file, "backup", "list", "--no-kept-copies", *options
    )["periods"]


def test_the_recording_has_no_gap_after_an_upgrade_and_a_new_operator(demo: Operated):
    playground = demo.namespace.playground
    put_and_wait_for_recorder(demo, "color", "green")
    with demo.writer():
        demo.change(etcd={"version": playground.release("3.6")})
        demo.wait_until_healthy()
        playground.kubectl("delete", "pods", "-n", HOME, "-l", OPERATOR)
        put_and_wait_for_recorder(demo, "color", "blue")
    assert {each["version"] for each in demo.status["members"]} == {playground.release("3.6")}
    assert [each["gap"] for each in periods(demo)] == [None]
    last = periods(demo)[-1]["last"]
    demo.wait(
        "the copy",
        lambda: any(each["last"] >= last for each in periods(demo, "--store", "s3://backups/copy")),
    )


def test_the_recorder_follows_a_rotation_of_the_cas(demo: Operated):
    demo.wait_until_healthy()
    demo.run("pki", "rotate-ca", "--yes")
    shutil.rmtree(demo.namespace.laptop.folder / "keys", ignore_errors=True)  # the writer's
    put_and_wait_for_recorder(demo, "color", "yellow")
    assert [each["gap"] for each in periods(demo)] == [None]


def test_an_approved_restore_goes_back_to_a_recorded_revision(demo: Operated):
    laptop = demo.namespace.laptop
    revision = put_and_wait_for_recorder(demo, "color", "white")
    put_and_wait_for_recorder(demo, "color", "black")
    laptop.run("operator", "request", demo.key, "restore", "--revision", str(revision))
    plan = demo.wait_for_plan()
    assert f"All writes after revision {revision} are lost." in plan["warnings"]
    laptop.run("operator", "approve", demo.key, plan["digest"])
    demo.wait_for_plan("Done")
    demo.wait_until_healthy()
    assert "white" in demo.run("kv", "get", "color")
    put_and_wait_for_recorder(demo, "color", "red")


def test_the_recorder_ends_with_its_key_in_the_spec(demo: Operated):
    def newest() -> object:
        return periods(demo)[-1]["last"]

    def has_ended() -> bool:
        log = demo.namespace.playground.kubectl("logs", "-n", HOME, "-l", OPERATOR, "--tail=50")
        return "the recorder stops" in log

    demo.change(backup={"stream": None})
    demo.wait("the end of the recorder", has_ended)
    last = newest()
    with demo.writer():
        demo.run("backup", "save")
    assert newest() == last


def test_a_request_that_fails_is_not_tried_in_every_round(demo: Operated):
    demo.annotate("request", "restore no-such-backup")
    setback = demo.wait("the failure", lambda: demo.status.get("requestSetback"))
    assert setback["failures"] == 1 and "no-such-backup" in setback["what"]
    demo.annotate("request", None)
    demo.wait("the end of the setback", lambda: "requestSetback" not in demo.status)
    demo.wait_until_healthy()


def test_a_deleted_state_is_named_and_the_advice_brings_it_back(demo: Operated):
    pods = demo.parts("pods")
    demo.run("backup", "save")
    demo.namespace.kubectl("delete", "secret", "demo-state")
    demo.change(upkeep={"changes-per-day": 7})
    demo.wait("the verdict", lambda: demo.status.get("phase") == "StateLost")
    assert demo.condition("Available")["status"] == "True"
    advice = next(x for x in demo.condition("Degraded")["message"].splitlines() if "take-over" in x)
    demo.namespace.shell(advice.replace("FILE", "key.txt"))
    demo.wait_until_healthy()
    assert demo.parts("pods") == pods
