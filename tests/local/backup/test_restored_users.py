"""A restored cluster has the users of its cluster file, and otherwise those of the backup."""

from __future__ import annotations

import pytest

from lab.support.etcd_versions import usual_line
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


def reads(cluster, login, key):
    return cluster.run("ctl", "--", "--user", login, "get", key, code=None).code == 0


@pytest.mark.parametrize("etcd", usual_line(0), ids=str)
def test_a_restore_ends_with_the_auth_of_the_applied_file(tmp_path, etcd):
    cluster = Cluster.at(tmp_path).begin_with(1, "--etcd-dir", str(etcd.directory))
    try:
        plain = cluster.file.read_text()
        cluster.run("backup", "save", "open.db")
        cluster.file.write_text(plain + AUTH.replace("[orders]}", "[orders], login: password}"))
        cluster.run("apply", "--yes")
        cluster.run("backup", "save", "closed.db")
        password = cluster.state / "passwords" / "shop"
        revoked = "shop:" + password.read_text().strip()
        cluster.run("apply", "--yes", "--new-password", "shop")
        login = "shop:" + password.read_text().strip()

        for backup, difference in (
            ("open.db", "Missing: the users"),
            ("closed.db", "password: shop"),
        ):
            assert difference in words(cluster.run("restore", backup, "--yes"))
            assert reads(cluster, login, "/orders/1") and not reads(cluster, login, "kept")
            assert not reads(cluster, revoked, "/orders/1")
            assert cluster.run("plan", "--exit-code", code=None).code == 0, "no login is due"
    finally:
        cluster.destroy()


def test_a_restore_says_that_it_enables_authentication_that_the_file_lacks(cluster):
    plain = cluster.file.read_text()
    cluster.file.write_text(plain + AUTH)
    cluster.run("apply", "--yes")
    cluster.run("backup", "save")
    cluster.edit("enabled: true", "enabled: false")
    cluster.run("apply", "--yes")
    cluster.file.write_text(plain)
    cluster.run("apply", "--yes")

    before, _, after = words(cluster.run("restore", "latest", "--yes")).partition("is restored")

    [finding] = auth_findings(cluster)
    assert all("Authentication is enabled" in each for each in (before, after, finding["why"]))
    cluster.run(*finding["commands"][0]["argv"][1:])
    assert not auth_findings(cluster)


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
