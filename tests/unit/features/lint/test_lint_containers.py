"""What etcd gets from Compose, and from files that a start names."""

import pytest

from tests.unit.features.lint.lint_runs import found_in, run

SERVICE = "services:\n  etcd:\n    image: example.com/coreos/etcd:v3.5.16\n    "


@pytest.mark.parametrize(
    ("rest", "option"),
    [
        ("command: >\n      etcd --name a \\\n      --data-dir /d", "\\"),
        ("command: |\n      etcd \\\n      --data-dir /d", "\\"),
        ("command: >\n      etcd --name a # the name\n      --data-dir /d", "#"),
        ("command: etcd --name a # of YAML", None),
        ("command: >\n      etcd --name a\n    # of YAML\n    restart: always", None),
        ('command: "etcd --name a \\\n      --data-dir /d"', None),
        ("environment:\n      ETCD_QUOTA_BACKEND_BYTES: ${Q:-8GB}", "ETCD_QUOTA_BACKEND_BYTES"),
        ("command: etcd --snapshot-count=${N-many}", "--snapshot-count"),
        ("command: etcd --snapshot-count=${N:-10000}", None),
        ("command: etcd --name a\n    volumes: ['data:/etcd-data']", "--data-dir"),
        ("command: etcd --name a\n    volumes: ['data:/a.etcd']", None),
        ("environment: [ETCD_DATA_DIR=/data]\n    volumes: ['data:/d']", "--data-dir"),
        ("command: etcd --data-dir /d/a\n    volumes: ['${HERE:-.}/data:/d:rw,Z']", None),
        ("command: etcd --data-dir /d\n    volumes: [{source: data, target: /d}]", None),
    ],
)
def test_a_service_is_read_as_compose_reads_it(rest, option):
    found = found_in(f"{SERVICE}{rest}\n", "compose.yml")
    assert [each.option for each in found] == ([option] if option else [])


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("compose.yml", f"{SERVICE}env_file: member.env\n"),
        ("etcd.service", "[Service]\nEnvironmentFile=/opt/member.env\nExecStart=/opt/etcd\n"),
    ],
    ids=["compose", "unit"],
)
def test_an_environment_file_is_read_or_named(tmp_path, name, text):
    (tmp_path / name).write_text(text)
    assert "member.env was not read" in run(str(tmp_path / name)).output
    (tmp_path / "member.env").write_text("ETCD_QUOTA_BACKEND_BYTES=8GB\n")
    said = run(str(tmp_path / name)).output
    assert "8GB" in said and "not read" not in said


def test_the_environment_file_of_docker_run_is_named_until_it_is_passed(tmp_path):
    script, variables = tmp_path / "start.sh", tmp_path / "member.env"
    script.write_text("#!/bin/sh\ndocker run --env-file member.env etcd:v3.6.18 etcd --name a\n")
    variables.write_text("ETCD_QUOTA_BACKEND_BYTES=8GB\n")
    assert "member.env was not read" in run(str(script)).output
    said = run(str(script), str(variables)).output
    assert "8GB" in said and "not read" not in said


def test_the_image_of_a_release_that_loses_data_is_reported():
    text = f"{SERVICE}command: etcd --name a\n".replace("3.5.16", "3.5.0")
    assert [each.rule for each in found_in(text, "compose.yml")] == ["VER-001"]
