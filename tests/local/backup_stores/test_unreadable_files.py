"""A store that answers, but does not give out some of its files."""

from __future__ import annotations

import json

import pytest

from etcdpilot.backups.catalogue import backups
from etcdpilot.backups.plain_snapshot import NoSnapshot
from etcdpilot.backups.store_interface import StoreFailed
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.console.results.backup_output import backups_document, backups_text
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.workflows.backup.prune import prune
from tests.local.backup_stores.saving import manifest_of, needs_azurite, save, store_on
from tests.local.cloud_mocks import BUCKET, cloud_mock, error

GLACIER = ("s3", error(403, "InvalidObjectState", "The operation is not valid for its class"))
ARCHIVE = ("az", error(409, "BlobArchived", "This operation is not permitted on an archived blob."))
DENIED = ("s3", error(403, "AccessDenied"))
DISABLED_KEY = ("s3", error(400, "KMS.DisabledException"))
OWN_KEY = ("az", error(409, "BlobUsesCustomerSpecifiedEncryption"))
NAMES = [manifest_of(b"x", second).name for second in range(3)]


@pytest.fixture
async def withholding(request, tmp_path):
    """Yield a store with three backups, and a set to which a test adds the files to withhold."""
    (scheme, answer), withheld = request.param, set()
    with cloud_mock(scheme) as cloud:
        store = store_on(cloud, tmp_path)
        for second in range(3):
            await save(store, b"x", tmp_path, second)
        prefix = f"GET /{BUCKET}/etcd/"
        cloud.busy = lambda line: answer if line.removeprefix(prefix) in withheld else None
        yield store, withheld


@pytest.mark.parametrize("withholding", [GLACIER, ARCHIVE], indirect=True)
@pytest.mark.parametrize("endings", [(".db",), (".db", ".json")])
async def test_an_archived_backup_is_listed_as_such_and_never_skipped(withholding, endings):
    store, withheld = withholding
    withheld |= {NAMES[0] + each for each in endings}
    stored = await backups(store, "prod", finds_archived=True)
    listed = backups_document(stored)
    assert (listed["archived"], listed["damaged"], listed["latest"]) == ([NAMES[0]], [], NAMES[2])
    assert f"! {NAMES[0]}: archived" in backups_text(stored, store.url)
    withheld |= {NAMES[2] + each for each in endings}
    with pytest.raises(NoSnapshot, match=f"{NAMES[2]} is archived"):
        async with snapshot_named("latest", store, "prod"):
            pass


@pytest.mark.parametrize("withholding", [DENIED, DISABLED_KEY, OWN_KEY], indirect=True)
async def test_a_denied_manifest_hides_no_other_backup_unless_all_are_denied(withholding):
    store, withheld = withholding
    withheld.add(f"{NAMES[2]}.json")
    stored = await backups(store, "prod")
    assert [each.name for each in stored.sound] == NAMES[:2] and stored.latest == NAMES[2]
    assert "denies access" in stored.damage[NAMES[2]].what
    withheld |= {f"{name}.json" for name in NAMES}
    with pytest.raises(StoreFailed, match="denies access"):
        await backups(store, "prod")


@pytest.mark.parametrize("withholding", [GLACIER, DENIED], indirect=True)
@pytest.mark.parametrize("ending", [".db", ".json"])
async def test_a_backup_that_cannot_be_read_displaces_no_other(withholding, ending, tmp_path):
    store, withheld = withholding
    withheld.add(NAMES[2] + ending)
    pruned = await prune(store, "prod", RetentionPolicy(last=1), tmp_path, delete=True, every=True)
    assert [each.name for each in pruned.gone] == NAMES[:1]
    assert f"{NAMES[2]}.db" in {each.name for each in await store.list()}


@pytest.mark.parametrize("provider", ["mock", pytest.param("azurite", marks=needs_azurite)])
def test_the_commands_work_beside_an_archived_backup(provider, request, folder, tmp_path):
    with cloud_mock("az") as cloud:
        server = cloud if provider == "mock" else request.getfixturevalue("azurite_server")
        (login := tmp_path / "login").touch(0o600)
        login.write_text(server.credentials)
        folder.run("up", "--members", "1")
        file = folder.path / ".etcdpilot/dev/cluster.yaml"
        settings = {"store": cloud.url, "endpoint": server.endpoint, "credentials-file": str(login)}
        file.write_text(f"{file.read_text()}backup: {settings}\n")
        for value in ("old", "new"):
            folder.run("kv", "put", "key", value)
            folder.run("backup", "save")

        def listed():
            return json.loads(folder.run("backup", "list", "--no-kept-copies", "-o", "json").out)

        old, new = (each["name"] for each in listed()["backups"])
        server.set_tier(f"{BUCKET}/etcd/{old}.db", "Archive")
        server.set_tier(f"{BUCKET}/etcd/{old}.json", "Archive")
        assert listed()["archived"] == [old]
        assert f"{old}: not verified" in folder.run("backup", "verify").out
        folder.run("backup", "verify", old, code=1)
        folder.run("backup", "prune", "--keep-last", "1", "--yes")

        server.set_tier(f"{BUCKET}/etcd/{new}.db", "Archive")
        restore = ("restore", "latest", "--yes-i-mean", "dev")
        assert f"{new} is archived" in folder.run(*restore, code=3).err
        folder.run("backup", "verify", code=1)
        server.set_tier(f"{BUCKET}/etcd/{new}.db", "Hot")
        folder.run(*restore)
        assert "new" in folder.run("kv", "get", "key").out
