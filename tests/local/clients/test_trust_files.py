"""Programs keep the CAs of others that they trust, and files of the user keep a copy."""

from __future__ import annotations

import os
import socket
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml

from etcdpilot.libs.pem import read_blocks
from etcdpilot.model.spec.certificates import AuthoritySpec, KeyKind
from etcdpilot.model.spec.consumers import SYSTEM_BUNDLES
from etcdpilot.pki.authority import make_authority
from etcdpilot.state.directory import StateFolder
from lab.support.extent import only_long
from lab.support.local.changing import Cluster

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]
APISIX = """\
apisix:
  ssl: {{{trust}}}
deployment:
  etcd:
    host: ["https://127.0.0.1:1"]
    tls: {{cert: {folder}/app.crt, key: {folder}/app.key}}
"""
PATRONI = "etcd3: {{hosts: a:1, cacert: {ca}, cert: {folder}/app.crt, key: {folder}/app.key}}\n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory):
    here = Cluster.at(tmp_path_factory.mktemp("trust")).begin_with(1)
    yield here
    here.close()


@pytest.fixture
def folder(cluster: Cluster, tmp_path: Path):
    """With a certificate of `pki client`."""
    text = cluster.file.read_text()
    cluster.run("pki", "client", "app", "--out", str(tmp_path))
    yield tmp_path
    cluster.file.write_text(text)


def other_ca(name: str) -> str:
    spec = AuthoritySpec(
        name=name, common_name=name, lifetime=timedelta(days=9), key=KeyKind.ECDSA_P256
    )
    return make_authority(spec, datetime.now(UTC)).certificate_pem.decode()


def cas(*texts: str | Path) -> set[bytes]:
    files = (each.read_bytes() if isinstance(each, Path) else each.encode() for each in texts)
    return {block.der for data in files for block in read_blocks(data)}


def ours(cluster: Cluster) -> set[bytes]:
    return cas(StateFolder(cluster.state).client_ca)


def use(cluster: Cluster, program: str, folder: Path, settings: str, more: str = "") -> Path:
    file = folder / "config.yaml"
    file.write_text(settings)
    entry = f"program: {program}, file: {file}, certificates: {folder}/own, check: 'true'"
    reload = more or "reload: 'true'"
    cluster.file.write_text(f"{cluster.file.read_text()}consumers:\n- {{{entry}, {reload}}}\n")
    return file


def trusted_by_apisix(file: Path) -> Path:
    path = yaml.safe_load(file.read_text())["apisix"]["ssl"]["ssl_trusted_certificate"]
    loaded = ssl.create_default_context(cafile=path).cert_store_stats()["x509"]
    assert loaded == len(cas(Path(path))), "OpenSSL must read all of them"
    return Path(path)


def apply(cluster: Cluster) -> None:
    cluster.run("apply", "--yes")
    assert "Nothing to do" in cluster.run("apply", "--yes").out


@only_long
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to give files to other users")
@pytest.mark.parametrize(
    ("more", "user"), [("", "nobody"), ("nginx_config: {user: daemon daemon}\n", "daemon")]
)
def test_the_workers_of_apisix_can_read_their_key_and_verify_the_members(
    cluster, folder, more: str, user: str
):
    """The key belongs to root before. nginx lets OpenSSL compare the name as Python does here."""
    file = use(cluster, "apisix", folder, APISIX.format(trust="", folder=folder) + more)
    cluster.run("apply", "--yes")
    etcd = yaml.safe_load(file.read_text())["deployment"]["etcd"]
    key = Path(etcd["tls"]["key"])
    assert (key.owner(), key.stat().st_mode & 0o777) == (user, 0o600)
    context = ssl.create_default_context(cafile=trusted_by_apisix(file))
    context.load_cert_chain(etcd["tls"]["cert"], key)
    assert etcd["tls"]["sni"] == "localhost"
    with socket.create_connection(("127.0.0.1", cluster.ports[0][0]), timeout=30) as plain:
        context.wrap_socket(plain, server_hostname=etcd["tls"]["sni"]).close()
    assert "Nothing to do" in cluster.run("apply", "--yes").out


def test_apisix_keeps_other_cas_through_a_rotation_and_loses_the_retired_one(cluster, folder):
    bundle, old = folder / "ca.crt", ours(cluster)
    public, later, added = other_ca("public"), other_ca("later"), other_ca("added")
    bundle.write_text(public + bundle.read_text())
    before = bundle.read_text()
    settings = APISIX.format(trust=f"ssl_trusted_certificate: {bundle}", folder=folder)
    file = use(cluster, "apisix", folder, settings)
    apply(cluster)
    combined = trusted_by_apisix(file)
    assert bundle.read_text() == before and cas(combined) == old | cas(public)
    assert (folder / ".config.yaml.before-etcdpilot").read_text() == settings

    bundle.write_text(before + later)
    combined.write_text(combined.read_text() + added)
    others = cas(public, later, added)
    cluster.run("pki", "rotate-ca", "--until", "trusted", "--yes")
    assert len(ours(cluster)) == 2 and cas(combined) == ours(cluster) | others
    cluster.run("pki", "rotate-ca", "--yes")
    apply(cluster)
    assert not ours(cluster) & old and cas(trusted_by_apisix(file)) == ours(cluster) | others
    assert cas(public, later) <= cas(bundle)

    bundle.unlink()
    apply(cluster)
    assert cas(combined) == ours(cluster) | others


@only_long
@pytest.mark.parametrize("setting", ["", "system", "system, {folder}/more.pem"])
def test_apisix_goes_on_trusting_the_cas_of_the_system(cluster, folder, setting: str):
    system = next((Path(path) for path in SYSTEM_BUNDLES if Path(path).exists()), None)
    if system is None:
        pytest.skip("this machine has no CA bundle")
    more = other_ca("more")
    saved = "\ufeff" + more.replace("\n", "\r\n") + (folder / "app.key").read_text()
    (folder / "more.pem").write_text(saved + "-----BEGIN CERTIFICATE-----\ncut off")
    trust = f"ssl_trusted_certificate: '{setting.format(folder=folder)}'" if setting else ""
    file = use(cluster, "apisix", folder, APISIX.format(trust=trust, folder=folder))
    apply(cluster)
    expected = cas(system) | ours(cluster) | (cas(more) if "more" in setting else set())
    assert cas(trusted_by_apisix(file)) == expected


@pytest.mark.parametrize("kind", ["bundle", "link", "usual name", "der", "only ours"])
def test_only_a_file_with_nothing_but_our_cas_stays_the_trust_file(cluster, folder, kind: str):
    named = folder / ("own/ca.crt" if kind == "usual name" else "named.pem")
    named.parent.mkdir(exist_ok=True)
    if kind == "link":
        named.symlink_to(folder / "ca.crt")
    elif kind == "der":
        named.write_bytes(ssl.PEM_cert_to_DER_cert(other_ca("company")))
    else:
        others = "" if kind == "only ours" else other_ca("company")
        named.write_text((folder / "ca.crt").read_text() + others)
    before = named.read_bytes()
    file = use(cluster, "patroni", folder, PATRONI.format(ca=named, folder=folder))
    cluster.run("apply", "--yes")
    assert named.read_bytes() == before and named.is_symlink() == (kind == "link")
    if kind == "link" and os.geteuid():
        return  # links of other users than root are not even read
    now = Path(yaml.safe_load(file.read_text())["etcd3"]["cacert"])
    assert (now == named) == (kind == "only ours") and cas(now) == ours(cluster)


def test_a_rotation_waits_until_patroni_can_have_read_the_new_path(cluster, folder):
    (folder / "named.pem").write_text((folder / "ca.crt").read_text() + other_ca("company"))
    settings = PATRONI.format(ca=folder / "named.pem", folder=folder)
    use(cluster, "patroni", folder, settings, "pause: false")
    assert "must first use" in cluster.run("pki", "rotate-ca", "--again", "--yes", code=3).err


def test_files_of_the_user_keep_one_private_copy_and_ours_keep_none(cluster, folder):
    settings = PATRONI.format(ca=folder / "ca.crt", folder=folder)
    key = (folder / "app.key").read_text()
    file = use(cluster, "patroni", folder, settings)
    apply(cluster)
    cluster.run("pki", "renew", "--yes")
    cluster.run("pki", "renew", "--yes")
    (copy,) = folder.glob(".app.key.*")
    assert copy.read_text() == key and copy.stat().st_mode & 0o777 == 0o600
    file.write_text(f"# edited\n{settings}")
    apply(cluster)
    copies = {path.read_text() for path in folder.glob(".config.yaml.*")}
    assert copies == {settings, f"# edited\n{settings}"}


def test_a_new_client_does_not_replace_the_ca_file_of_somebody_else(cluster, tmp_path: Path):
    theirs = other_ca("kubernetes")
    (tmp_path / "ca.crt").write_text(theirs)
    cluster.run("pki", "client", "app", "--out", str(tmp_path), code=3)
    assert [path.read_text() for path in tmp_path.iterdir()] == [theirs]
