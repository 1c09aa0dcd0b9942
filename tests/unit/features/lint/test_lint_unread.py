"""`lint` names what a file refers to, until that is given too."""

import json

import pytest

from lab.support.samples.lint_samples import POD, SERVICE
from tests.unit.features.lint.lint_runs import found_in, run

UNIT = "[Service]\nExecStart=/usr/bin/etcd"
MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: tuning}\ndata:\n  "
CONFIG, VARIABLE = "data-dir: /d\nsnapshot-count: many\n", "ETCD_SNAPSHOT_COUNT=many\n"
SCRIPT = "#!/bin/sh\netcd --snapshot-count many\n"
BITNAMI = "services:\n  db:\n    image: bitnami/etcd:3.5\n    "


@pytest.fixture
def lint(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def report(files):
        for name, text in files.items():
            (tmp_path / name).write_text(text)
        done, shown = run(*files, "-o", "json"), run(*files)
        document = json.loads(done.output)
        assert all(x["why"] in shown.output for x in document["unchecked"] + document["notes"])
        return document | {"code": done.exit_code}

    return report


@pytest.mark.parametrize(
    ("name", "text", "other", "content"),
    [
        ("a.service", f"{UNIT} --config-file /etc/m.yml\n", "m.yml", CONFIG),
        ("a.env", "ETCD_CONFIG_FILE=/etc/m.yml\n", "m.yml", CONFIG),
        ("a.sh", "etcd --config-file=$HOME/m.yml\n", "m.yml", CONFIG),
        ("etcd.service", f"{UNIT}\nEnvironmentFile=/etc/%p.env\n", "etcd.env", VARIABLE),
        ("etcd.service", "[Service]\nExecStart=/opt/run.sh\n", "run.sh", SCRIPT),
        ("a.sh", ". /etc/m.env\netcd --name a\n", "m.env", VARIABLE),
        ("a.yml", f"{SERVICE}    entrypoint: /run.sh\n", "run.sh", SCRIPT),
        ("a.yml", "include: [b.yml]\n", "b.yml", f"{SERVICE}    command: --snapshot-count=many\n"),
        (
            "a.yml",
            f"{BITNAMI}volumes: [./m.yml:/opt/bitnami/etcd/conf/etcd.yaml]\n",
            "m.yml",
            CONFIG,
        ),
        (
            "a.yml",
            f"{POD}        envFrom: [configMapRef: {{name: tuning}}]\n",
            "tuning",
            f"{MAP}ETCD_SNAPSHOT_COUNT: many\n",
        ),
        (
            "a.yml",
            f"{POD}        args: [--config-file=/tuning/m.yml]\n",
            "tuning",
            f"{MAP}m.yml: |\n    name: a\n    snapshot-count: many\n",
        ),
    ],
    ids=lambda value: value[-24:],
)
def test_a_source_of_options_is_named_until_it_is_read(lint, name, text, other, content):
    alone = lint({name: text})
    assert alone["code"] == 2 and other in alone["unchecked"][0]["why"]
    both = lint({name: text, other: content})
    assert both["unchecked"] == []
    assert (other, "LINT-002") in [(x["file"], x["rule"]) for x in both["findings"]]


@pytest.mark.parametrize(
    ("name", "text", "named"),
    [
        ("a.yml", f"{SERVICE}    extends: {{file: b.yml, service: base}}\n", "base in b.yml"),
        ("a.env.j2", "ETCD_NAME=a\n{% include 'tls.j2' %}\n", "tls.j2"),
        ("a.yml", "etcd-arg:\n- snapshot-count=5\n- election-timeout=9\n", "line 3"),
        ("a.yml", "etcd:\n  local: {dataDir: /d}\n", "another program"),
        ("Dockerfile", "FROM etcd\nENV ETCD_SNAPSHOT_COUNT=5\n", "ETCD_SNAPSHOT_COUNT"),
    ],
    ids=lambda value: value[-24:],
)
def test_what_cannot_be_followed_is_named(lint, name, text, named):
    report = lint({name: text})
    assert report["code"] == 2 and named in str(report["unchecked"])


@pytest.mark.parametrize(
    ("name", "text", "named"),
    [
        ("a.sh", "etcd --snapshot-count $N\n", "--snapshot-count"),
        ("a.env", "ETCD_TRUSTED_CA_FILE=/ca.pem\n", "/ca.pem"),
        ("a.md", "```\netcd --config-file m.yml\n```\n", "m.yml"),
        ("a.sh", 'etcd --name a "$@"\n', "$@"),
        ("a.yml", f"{POD}        envFrom: [secretRef: {{name: keys}}]\n", "Secret keys"),
        ("a.yml", f"{SERVICE}    build: .\n", "Dockerfile"),
        ("a.service", f"{UNIT}\nEnvironmentFile=-/etc/m.env\n", "m.env"),
        ("a.yml", SERVICE, "no volume"),
        (
            "a.yml",
            f"{POD}        args: [--data-dir=/d]\n        volumeMounts: [{{name: d, mountPath: /d}}]\n"
            "      volumes: [{name: d, emptyDir: {}}]\n",
            "emptyDir",
        ),
    ],
    ids=lambda value: value[-24:],
)
def test_a_note_changes_no_exit_code(lint, name, text, named):
    report = lint({name: text})
    assert report["code"] == 0 and named in str(report["notes"])


def test_a_drop_in_beside_the_unit_is_named(lint, tmp_path):
    (tmp_path / "a.service.d").mkdir()
    drop_in = {"a.service.d/more.conf": "[Service]\nNice=1\n"}
    assert lint({"a.service": UNIT} | drop_in)["code"] == 0
    assert "more.conf" in str(lint({"a.service": UNIT})["unchecked"])


@pytest.mark.parametrize(("target", "rules"), [("/data", ["LINT-006"]), ("/bitnami/etcd", [])])
def test_bitnami_keeps_its_data_in_one_place(target, rules):
    compose = f"{BITNAMI}environment: [ETCD_DATA_DIR=/data]\n    volumes: [kept:{target}]\n"
    command = f"docker run --mount src=kept,dst={target} bitnami/etcd:3.5 \n"
    for text, name in ((compose, "a.yml"), (command, "a.sh")):
        assert [each.rule for each in found_in(text, name)] == rules


def test_a_shared_line_does_not_get_the_url_of_one_member():
    text = "x-all: &all\n  ETCD_ADVERTISE_CLIENT_URLS: http://0.0.0.0:2379\nservices:\n"
    for name in "ab":
        text += f"  {name}:\n    image: etcd\n    environment:\n      <<: *all\n"
        text += f"      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://{name}:2380\n"
    (finding,) = found_in(text, "a.yml")
    assert not finding.edits and "2 members share line 2" in str(finding.remedy)


def test_loopback_is_no_cure_for_an_address_that_others_cannot_reach():
    text = "ETCD_ADVERTISE_CLIENT_URLS=http://0.0.0.0:2379\n"
    (finding,) = found_in(
        f"{text}ETCD_INITIAL_ADVERTISE_PEER_URLS=http://localhost:2380\n", "a.env"
    )
    assert not finding.edits and "localhost" not in str(finding.remedy)


@pytest.mark.parametrize(("replicas", "count"), [(1, 0), (3, 1)])
def test_replicas_need_a_list_of_members(replicas, count):
    text = f"{POD}        command: [etcd]\n  replicas: {replicas}\n"
    assert ["replicas" in each.what for each in found_in(text, "a.yml")] == [True] * count
