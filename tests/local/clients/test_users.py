"""Users and roles of the cluster file, with a real etcd: who has access, and which commands still
work."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress

import pytest

from etcdpilot import Client, Tls
from etcdpilot.etcd.call_errors import Denied, EtcdError
from lab.support.extent import LONG, only_long
from lab.support.local.changing import KILLED, Cluster

AUTH = """
auth:
  enabled: true
  roles:
    - {name: orders, permissions: [{access: readwrite, prefix: /orders/}]}
  users:
    - {name: shop, roles: [orders]}
    - {name: web, roles: [orders], login: password}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    here = Cluster.at(tmp_path_factory.mktemp("users")).begin_with(1)
    here.run("pki", "client", "shop", "--out", "shop")
    here.run("pki", "client", "web", "--without-user", "--out", "web")
    yield here
    here.destroy()


def client(cluster: Cluster, name: str, password: str = "", user: str = "") -> Client:
    place = cluster.path / name
    tls = Tls.from_files(place / "ca.crt", place / f"{name}.crt", place / f"{name}.key")
    urls = [f"https://127.0.0.1:{cluster.ports[0][0]}"]
    user = user or name
    return Client(urls, tls, user=user if password else None, password=password, timeout=10)


def password(cluster: Cluster, user: str) -> str:
    return (cluster.state / "passwords" / user).read_text().strip()


async def test_an_interrupted_apply_is_finished_and_users_reach_only_their_keys(
    cluster: Cluster,
) -> None:
    cluster.file.write_text(cluster.file.read_text() + AUTH)
    if LONG:
        cluster.run_with_kills("apply", "--yes")
    else:
        assert cluster.run_and_kill("after:3", "apply", "--yes").code == KILLED
        cluster.run("apply", "--yes")
    cluster.assert_healthy_and_unchanged("etcd-0")
    for each in (client(cluster, "shop"), client(cluster, "web", password(cluster, "web"))):
        async with each:
            await each.kv.put("/orders/1", "x")
            with pytest.raises(Denied):
                await each.kv.get("kept")
    async with client(cluster, "web") as nobody:
        with pytest.raises(Denied):
            await nobody.kv.get("/orders/1")
    issue = ("pki", "client", "shopp", "--out", "shopp")
    assert "no user shopp. Did you mean shop?" in cluster.run(*issue).err
    assert "no user" not in cluster.run(*issue, "--cn", "shop").err


async def test_a_changed_password_replaces_the_old_one_and_is_never_shown(cluster: Cluster) -> None:
    old = password(cluster, "web")
    (cluster.path / "secret").write_text("n3w-s3cret\n")
    (cluster.path / "secret").chmod(0o600)
    cluster.edit("login: password", f"password-file: {cluster.path}/secret")
    said = cluster.run("apply", "--yes").out
    assert "change the user web" in said
    async with client(cluster, "web", "n3w-s3cret") as web:
        await web.kv.put("/orders/1", "y")
    async with client(cluster, "web", old) as web:
        with pytest.raises(Denied):
            await web.kv.get("/orders/1")
    kept = [path for path in cluster.state.rglob("*.json*") if "members" not in path.parts]
    assert kept and not any("n3w-s3cret" in path.read_text() for path in kept)


async def test_users_keep_their_access_when_the_cluster_changes_to_http_and_back(
    cluster: Cluster,
) -> None:
    """Without TLS, all users log in with a password."""
    plain, before = "tls: {mode: 'off'}\n", cluster.file.read_text()
    cluster.file.write_text(plain + before)
    cluster.run("apply", "--yes")
    url = f"http://127.0.0.1:{cluster.ports[0][0]}"
    async with Client(url, user="shop", password=password(cluster, "shop")) as shop:
        await shop.kv.put("/orders/1", "z")
        with pytest.raises(Denied):
            await shop.kv.get("kept")
    cluster.edit(plain, "")
    cluster.run("apply", "--yes")
    async with client(cluster, "shop") as shop:
        assert await shop.kv.get("/orders/1")
        with pytest.raises(Denied):
            await shop.kv.get("kept")


def test_other_commands_go_on_with_authentication(cluster: Cluster) -> None:
    cluster.run("backup", "save")
    cluster.check_health()
    cluster.run("restart", "--yes")
    if LONG:
        cluster.run("member", "add", "etcd-1", *ports(cluster, 1), "--yes")
        cluster.run("member", "remove", "etcd-1", "--yes")
        cluster.run("pki", "rotate-ca", "--yes", "--allow-client-lockout")
    cluster.run("restore", "latest", "--yes")
    assert "Nothing to do" in cluster.run("apply", "--yes").out, "the restore has set all logins"
    cluster.assert_healthy_and_unchanged("etcd-0")


def ports(cluster: Cluster, number: int) -> tuple[str, ...]:
    own, peer = cluster.ports[number]
    return "--client-port", str(own), "--peer-port", str(peer)


def test_the_plan_says_who_loses_access_and_authentication_can_be_disabled(
    cluster: Cluster,
) -> None:
    cluster.edit("    - {name: shop, roles: [orders]}\n", "")
    plan = cluster.run("plan").out
    assert "remove the user shop, which ends the access of the certificate in" in plan
    cluster.run("apply", "--yes")
    cluster.edit("enabled: true", "enabled: false")
    assert "disable authentication" in cluster.run("apply", "--yes").out
    assert cluster.run("ctl", "--", "user", "list").out.split() == ["root", "web"]


async def test_whoever_set_a_password_while_authentication_was_disabled_has_no_access_later(
    cluster: Cluster,
) -> None:
    async with client(cluster, "web") as anybody:
        for user in ("root", "web"):
            await anybody.auth.change_password(user, "mine")
    cluster.edit("enabled: false", "enabled: true")
    ended = cluster.run("apply", "--yes", code=None)
    assert ended.code and "web could not log in, so authentication was disabled again" in ended.err
    cluster.run("apply", "--yes")
    for user in ("root", "web"):
        async with client(cluster, "web", "mine", user) as anybody:
            with pytest.raises(Denied):
                await anybody.kv.get("kept")
    async with client(cluster, "web", password(cluster, "root"), "root") as root:
        assert await root.kv.get("kept")


async def test_a_program_that_makes_itself_administrator_before_authentication_is_no_administrator_later(
    cluster: Cluster,
) -> None:
    cluster.edit("enabled: true", "enabled: false")
    cluster.run("apply", "--yes")
    cluster.edit("enabled: false", "enabled: true")
    intruding = asyncio.create_task(become_root(cluster))
    await asyncio.to_thread(cluster.run, "apply", "--yes", code=None)
    await intruding
    async with client(cluster, "web", "mine", "root") as anybody:
        with pytest.raises(Denied):
            await anybody.kv.get("kept")


async def become_root(cluster: Cluster) -> None:
    """Acts as the program web: it gives itself the role root until authentication is enabled, also
    after the plan was made. Then it tries to set a password for root."""

    async def insist() -> None:
        with suppress(Denied):
            while True:
                with suppress(EtcdError):
                    await anybody.auth.grant_role("web", "root")
                await anybody.kv.get("kept")

    async with client(cluster, "web") as anybody:
        await asyncio.gather(*(insist() for _ in range(4)))
    async with client(cluster, "web", password(cluster, "web")) as web:
        with suppress(Denied):
            await web.auth.change_password("root", "mine")


async def test_a_former_administrator_does_not_go_on_with_a_password_of_root(
    cluster: Cluster,
) -> None:
    admin = "    - {name: boss, roles: [root]}\n"
    cluster.run("pki", "client", "boss", "--out", "boss")
    cluster.edit("  users:\n", "  users:\n" + admin)
    cluster.run("apply", "--yes")
    async with client(cluster, "boss") as boss:
        await boss.auth.change_password("root", "mine")
    cluster.edit(admin, "")
    cluster.run("apply", "--yes")
    async with client(cluster, "web", "mine", "root") as anybody:
        with pytest.raises(Denied):
            await anybody.kv.get("kept")


@only_long  # the simulation shows that the members restart
async def test_the_watch_of_a_removed_user_ends(tmp_path) -> None:
    three = Cluster.at(tmp_path).begin_with(3)
    try:
        three.run("pki", "client", "shop", "--out", "shop")
        three.file.write_text(three.file.read_text() + AUTH)
        three.run("apply", "--yes")
        async with client(three, "shop") as shop, shop.watch("/orders/", prefix=True) as events:
            await shop.kv.put("/orders/1", "allowed")
            assert (await anext(events)).kv.value == b"allowed"
            three.edit("    - {name: shop, roles: [orders]}\n", "")
            await asyncio.to_thread(three.run, "apply", "--yes")
            await asyncio.to_thread(three.run, "kv", "put", "/orders/2", "secret")
            with pytest.raises(EtcdError):
                await asyncio.wait_for(anext(events), 60)
    finally:
        three.destroy()
