"""A backup brings its own users, and whether authentication is enabled."""

from __future__ import annotations

import pytest

from lab.support.local.changing import Cluster

pytestmark = pytest.mark.local

AUTH = """auth:
  enabled: true
  roles: [{name: orders, permissions: [{access: readwrite, prefix: /orders/}]}]
  users: [{name: shop, roles: [orders]}]
"""


@pytest.fixture
def cluster(tmp_path):
    made = Cluster.at(tmp_path).begin_with(1)
    yield made
    made.destroy()


def words(ended):
    return " ".join(ended.out.split())


def auth_findings(cluster):
    found = cluster.run("doctor", "-o", "json", code=None).document["findings"]
    return [each for each in found if each["rule"] == "AUTH-005"]


def restore_and_follow_the_advice(cluster, *expected):
    before, _, after = words(cluster.run("restore", "latest", "--yes")).partition("is restored")
    [finding] = auth_findings(cluster)
    for sentence in expected:
        assert sentence in before and sentence in after and sentence in finding["why"]
    assert finding["severity"] == "error"
    command = finding["commands"][0]["argv"][1:]
    cluster.run(*command, *(["--yes"] if "apply" in command else []))
    assert not auth_findings(cluster)


def test_a_restore_says_that_it_disables_or_enables_authentication(cluster):
    plain = cluster.file.read_text()
    cluster.run("backup", "save")
    cluster.file.write_text(plain + AUTH)
    cluster.run("apply", "--yes")
    restore_and_follow_the_advice(cluster, "Authentication is disabled", "Missing: the user shop")

    cluster.run("backup", "save")
    assert "not as in the cluster file" not in words(cluster.run("restore", "latest", "--yes"))
    assert not auth_findings(cluster)
    assert cluster.run("plan", "--exit-code", code=None).code == 0, "no login is set again"

    cluster.edit("enabled: true", "enabled: false")
    cluster.run("apply", "--yes")
    cluster.file.write_text(plain)
    restore_and_follow_the_advice(cluster, "Authentication is enabled")


def test_passwords_are_set_before_the_first_member_changes_to_http(cluster):
    cluster.file.write_text(cluster.file.read_text() + AUTH)
    cluster.run("apply", "--yes")
    cluster.file.write_text(cluster.file.read_text() + "tls: {mode: off}\n")
    said = words(cluster.run("apply", "--yes"))
    assert "the password of shop is set first" in said
    done = [line["step"] for line in cluster.journal() if line["event"] == "done"]
    password = next(i for i, step in enumerate(done) if "shop: it logs in with a password" in step)
    assert password < next(i for i, step in enumerate(done) if step.startswith("restart"))
    login = "shop:" + (cluster.state / "passwords" / "shop").read_text().strip()
    cluster.run("ctl", "--", "--user", login, "put", "/orders/1", "x")
    cluster.assert_healthy_and_unchanged("etcd-0")
