"""Real clusters with given certificates, in the forms in which people save them."""

from __future__ import annotations

import os

import pytest
import yaml

from lab.support.samples.saved_forms import BROKEN, WORKING
from tests.local.pki.corporate_cluster import GIVEN, LOOPBACK, NAMES, begun, cluster, newest

__all__ = ["cluster", "newest"]
pytestmark = [pytest.mark.local, pytest.mark.timeout(180)]


def rewrite(path, form):
    """Keeps the time of the file, as if it had always had this form."""
    before = path.stat()
    path.write_bytes(form(path.read_bytes()))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def installed(cluster):
    return {path: path.read_bytes() for path in cluster.path.glob("members/*/tls/*")}


def test_members_get_clean_files_at_the_first_start_and_at_a_renewal(cluster, newest):
    pki = cluster.path / "pki"
    outside = cluster.write(
        newest, GIVEN.replace("CA", "root.crt").replace("{name}.key", "{name}.crt")
    )
    rewrite(pki / "root.crt", lambda pem: BROKEN["utf-16"](pem + outside.root.key_pem()))
    outside.pair("user")
    rewrite(pki / "user.crt", BROKEN["der"])
    rewrite(pki / "user.key", BROKEN["indented"])
    for forms in (("der", "utf-16", "cr"), ("joined", "byte-order mark", "indented")):
        clean = {}
        for name, form in zip(NAMES, forms, strict=True):
            combined = outside.pair(name, LOOPBACK)
            clean[name] = combined.read_bytes(), (pki / f"{name}.key").read_bytes()
            content = b"".join(clean[name])
            if form == "indented":  # and the CA first
                root = outside.root.certificate_pem
                content, clean[name] = root + content, (clean[name][0] + root, clean[name][1])
            combined.write_bytes(BROKEN[form](content))
            combined.chmod(0o600)
        cluster.run("apply", "--yes")
        for name in NAMES:
            pair = (cluster.tls(name, each).read_bytes() for each in ("server.crt", "server.key"))
            assert tuple(pair) == clean[name]
        assert cluster.is_healthy() and cluster.has_nothing_to_do()
    public = (*cluster.path.glob("members/*/tls/*.crt"), *cluster.state.glob("*.crt"))
    assert not [path for path in public if b"PRIVATE" in path.read_bytes()]


def test_files_that_an_earlier_release_copied_stay_unless_they_have_a_key(cluster, newest):
    begun(cluster, newest, "root.crt")
    copies = (*installed(cluster), *cluster.state.glob("*.crt"), cluster.state / "client.key")
    for path in (*copies, *(cluster.path / "pki").iterdir()):
        rewrite(path, lambda pem: WORKING["crlf"](WORKING["comments"](pem)))
    assert cluster.has_nothing_to_do()

    key = (cluster.path / "pki" / "a.key").read_bytes()
    leaking = (cluster.tls("a", "server.crt"), cluster.state / "client.crt")
    for path in (*leaking, cluster.path / "pki" / "a.crt"):
        rewrite(path, lambda pem: pem + key)
    said = cluster.run("apply", "--yes").out
    assert "may have read a private key" in " ".join(said.split()) and "restart" not in said
    assert not [path for path in leaking if b"PRIVATE" in path.read_bytes()]
    assert cluster.is_healthy() and cluster.has_nothing_to_do()


def test_a_certificate_that_does_not_work_reaches_one_member_and_is_taken_back(cluster, newest):
    outside = begun(cluster, newest, "root.crt")
    before = installed(cluster)
    for name in NAMES:
        outside.pair_with_unknown_extension(name, LOOPBACK)
    ended = cluster.run("apply", "--yes", code=6)
    assert "a cannot serve its new certificate" in ended.err
    assert installed(cluster) == before and cluster.is_healthy()


def test_a_certificate_is_taken_back_although_another_file_of_the_member_is_damaged(
    cluster, newest
):
    outside = begun(cluster, newest, "root.crt")
    rewrite(cluster.tls("a", "peer.crt"), lambda pem: pem + pem[:100])  # etcd reads the first block
    before = installed(cluster)
    outside.pair_with_unknown_extension("a", LOOPBACK)
    assert "a cannot serve its new certificate" in cluster.run("apply", "--yes", code=6).err
    assert installed(cluster) == before and cluster.is_healthy()


def test_a_member_that_is_rolled_back_does_not_get_a_leaked_key_back(cluster, newest):
    begun(cluster, newest, "root.crt")
    key = (cluster.path / "pki" / "a.key").read_bytes()
    for name in NAMES:
        rewrite(cluster.tls(name, "server.crt"), lambda pem: pem + key)
    file = cluster.path / "cluster.yaml"
    written = yaml.safe_load(file.read_text())
    written["etcd"]["options"] = {"log-outputs": str(cluster.path / "missing" / "log")}
    file.write_text(yaml.safe_dump(written))
    said = cluster.run("apply", "--yes", code=6).err
    (name,) = (each for each in NAMES if f"{each} did not start with the new" in said)
    assert b"PRIVATE" not in cluster.tls(name, "server.crt").read_bytes()
