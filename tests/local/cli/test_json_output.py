"""`-o json` of the commands that the simulation cannot run, and --verbose, --timeout and
`kv del --dry-run` with a real etcd."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator

import pytest

from lab.support.extent import only_long
from lab.support.local.changing import Cluster
from tests.support.commands_by_output import LOCAL, documents_in

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]
MAY_FIND_FAULTS = ("check hosts", "check perf", "dns check", "lint", "pki check", "kv diff")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    found = Cluster.at(tmp_path_factory.mktemp("json")).begin_with(1)
    for key in ("kept", "doomed"):
        found.run("kv", "put", key, "value")
    found.run("backup", "save")
    (found.path / "export.jsonl").write_text(found.run("kv", "export", "kept").out)
    (found.path / "network.json").write_text('{"Network": "10.5.0.0/16"}')
    (found.path / "etcd.service").write_text("[Service]\nExecStart=/usr/bin/etcd --nme a\n")
    yield found
    found.destroy()


@pytest.mark.parametrize("name", LOCAL)
def test_a_command_prints_json(cluster: Cluster, name: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    settings = dict(re.findall(r"ETCDCTL_(\w+)='?([^'\n]+)", cluster.run("env").out))
    tls = " ".join(f"--{each} {settings[each.upper()]}" for each in ("cacert", "cert", "key"))
    url, certificate = f"{settings['ENDPOINTS']} {tls}", settings["CERT"]
    words = [
        *name.split(),
        *LOCAL[name].format(port=port, url=url, certificate=certificate).split(),
    ]
    ended = cluster.run(*words, "-o", "json", code=None)
    expected = (0, 124) if "--timeout" in words else (0, 1) if name in MAY_FIND_FAULTS else (0,)
    assert ended.code in expected, ended.out + ended.err
    assert documents_in(ended.out)


def test_verbose_shows_each_call_with_its_duration_and_neither_keys_nor_values(
    cluster: Cluster,
) -> None:
    for words in (("--verbose", "kv", "put"), ("kv", "put", "--verbose")):
        ended = cluster.run(*words, "hidden-key", "hidden-value", "-o", "json")
        assert len(re.findall(r"^ *[\d.]+ ms  etcd  https://\S+  KV/Put$", ended.err, re.M)) == 1
        assert "hidden" not in ended.err and "header" in ended.document
    assert "GET /metrics" in cluster.run("doctor", "--verbose", code=None).err
    assert " ms " not in cluster.run("kv", "get", "kept").err


@pytest.mark.parametrize(
    "line",
    [
        "backup verify --repair",
        *(
            pytest.param(line, marks=only_long)
            for line in ("backup drill", "backup stream", "check perf", "monitor scrape")
        ),
    ],
)
def test_a_dry_run_says_what_it_would_do(cluster: Cluster, line: str) -> None:
    would, end = cluster.run(*line.split(), "--dry-run").out.splitlines()
    assert would.startswith("Would ") and end == "Dry run: nothing was changed."


def test_a_dry_run_lists_the_keys_and_deletes_none(cluster: Cluster) -> None:
    for key in ("dry/a", "dry/b"):
        cluster.run("kv", "put", key, "value")
    assert cluster.run("kv", "del", "dry/", "--prefix", "--dry-run").out.split()[:3] == [
        *("dry/a", "dry/b", "2"),
    ]
    assert (
        cluster.run("kv", "del", "dry/a", "--dry-run", "-o", "json").document["would_delete"] == 1
    )
    cluster.run("kv", "del", "dry/", "--dry-run", code=1)
    assert "dry/b" in cluster.run("kv", "del", "--prefix", "--dry-run").out
    assert cluster.run("kv", "del", "dry/", "--prefix", "-o", "json").document["deleted"] == 2


def test_a_command_that_gets_no_answer_ends_at_its_time_limit(cluster: Cluster) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        ended = cluster.run("kv", "get", "a", "--endpoints", url, "--timeout", "1", code=124)
    assert "--timeout 1s" in ended.err


def test_logs_are_followed_until_the_time_limit(cluster: Cluster) -> None:
    ended = cluster.run("logs", "etcd-0", "--follow", "--last", "5000", "--timeout", "5s")
    assert ended.out.count("ready to serve client requests") == 1
