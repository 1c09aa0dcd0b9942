"""A command of the user signs, here OpenSSL, and no CA key is in the state."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcdpilot.applying.outside_signer import OutsideAuthority
from etcdpilot.hosts.processes import is_running
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.issuers import SigningCommand
from etcdpilot.pki.certificate_parser import chain, key_matches, read_certificate
from lab.support.waits import until
from tests.local.pki.corporate_cluster import LINES, Corporate, long_run
from tests.support.certificate_specs import server_spec
from tests.support.outside_ca import OutsideCa
from tests.support.redating import redated

pytestmark = [
    pytest.mark.local,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl"),
]
# $1 the folder of the CA, $2 days.
SIGN = """#!/bin/sh
[ ! -e sealed ] || { echo "the vault is sealed" >&2; exit 2; }
exec openssl x509 -req -CA "$1/intermediate.crt" -CAkey "$1/intermediate.key" -days "$2" -copy_extensions copy
"""
SIGNER = """  signer:
    cert: pki/chain.crt
    command: [./sign, pki, "{days}"]
    peers: {cert: peers/chain.crt, command: [./sign, peers, "{days}"]}
"""
SPEC = server_spec("a", ["a.example.com"])


def install_signer(folder: Path, script: str = SIGN) -> None:
    (folder / "sign").write_text(script)
    (folder / "sign").chmod(0o700)
    for name in ("pki", "peers"):
        OutsideCa.make(folder / name).write_key()


def issue_with(folder: Path, script: str, spec: CertificateSpec = SPEC, seconds: float = 60):
    install_signer(folder, script)
    command = SigningCommand(("./sign", "pki", "{days}"), str(folder), seconds)
    return OutsideAuthority(command, (folder / "pki/chain.crt").read_bytes()).issue(spec)


def test_only_the_certificate_is_taken_from_the_answer(tmp_path: Path) -> None:
    talkative = SIGN.replace("exec", "echo Success; cat pki/root.crt pki/intermediate.key;")
    issued = issue_with(tmp_path, talkative, replace(SPEC, lifetime=timedelta(days=7)))
    assert key_matches(issued.key_pem, issued.certificate_pem)
    assert len(chain(issued.certificate_pem, (tmp_path / "pki/root.crt").read_bytes())) == 3
    assert issued.certificate_pem.count(b"BEGIN") == 2 and b"Success" not in issued.certificate_pem
    assert round((issued.not_after - datetime.now(UTC)) / timedelta(days=1)) == 7


def with_extension(line: str) -> str:
    return SIGN.replace("exec", f"echo {line} >more; exec").replace("-days", "-extfile more -days")


WRONG = {
    "printed no PEM certificate": "#!/bin/sh\necho done",
    "not for the key in the request": "#!/bin/sh\ncat pki/root.crt",
    "exited with code 3.\nno token": "#!/bin/sh\necho no token >&2; exit 3",
    "cannot be started": "no program",
    "was not signed by": SIGN.replace("$1", "peers"),
    "lacks the SANs.*does not allow client auth": SIGN.replace("-copy_extensions copy", ""),
    "has the common name 'root'": SIGN.replace("-days", "-subj /CN=root -days"),
    "renewed again at once": SIGN.replace('"$2"', "0"),
    "is a CA certificate": with_extension("basicConstraints=CA:TRUE"),
    "not requested: other.example.com": with_extension("subjectAltName=DNS:other.example.com"),
    "lacks the key identifier": with_extension("authorityKeyIdentifier=none"),
}


@pytest.mark.parametrize("message", WRONG)
def test_a_wrong_answer_is_not_used(tmp_path: Path, message: str) -> None:
    with pytest.raises(SpecError, match=message):
        issue_with(tmp_path, WRONG[message])


def test_a_signer_that_hangs_is_ended_with_its_children(tmp_path: Path) -> None:
    with pytest.raises(SpecError, match="did not answer within 2 s"):
        issue_with(tmp_path, "#!/bin/sh\nsleep 600 & echo $! >child; wait", seconds=2)
    if (tmp_path / "child").exists():  # on a busy machine, it may not have got so far
        until(lambda: not is_running(int((tmp_path / "child").read_text())), 30)


def test_the_signer_gets_no_passphrase(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ETCDPILOT_PASSPHRASE", "secret words")
    monkeypatch.setenv("VAULT_ADDR", "somewhere")
    issue_with(tmp_path, SIGN.replace("exec", "env >seen; exec"))
    seen = (tmp_path / "seen").read_text()
    assert "VAULT_ADDR=somewhere" in seen and "secret words" not in seen


def test_a_signer_that_others_can_change_is_not_run(tmp_path: Path) -> None:
    install_signer(tmp_path)
    (tmp_path / "sign").chmod(0o777)
    command = SigningCommand(("./sign", "pki", "1"), str(tmp_path), 60)
    with pytest.raises(Refused, match="other users can change it"):
        OutsideAuthority(command, (tmp_path / "pki/chain.crt").read_bytes()).issue(SPEC)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Corporate]:
    if not LINES:
        pytest.skip("no etcd on this machine: run lab/bin/binaries")
    here = Corporate.at(tmp_path)
    install_signer(here.path)
    yield here
    here.destroy()


def keys_in_state(cluster: Corporate) -> set[str]:
    files = (each for each in cluster.state.rglob("*") if each.is_file())
    return {str(x.relative_to(cluster.state)) for x in files if b"PRIVATE KEY" in x.read_bytes()}


def days_left(path: Path) -> int:
    return read_certificate(path.read_bytes()).days_left(datetime.now(UTC))


def test_apply_and_upkeep_renew_through_the_signer_with_no_ca_key_in_the_state(
    cluster: Corporate,
) -> None:
    cluster.write(LINES[-1], SIGNER, "a")
    cluster.run("apply", "--yes")
    processes, served = cluster.members(), cluster.tls("a", "server.crt")
    for command in (("apply", "--yes"), ("upkeep", "run", "--only", "certificates")):
        key = (cluster.path / "pki/intermediate.key").read_bytes()
        served.write_bytes(redated(served.read_bytes(), key, 20))
        cluster.run(*command)
        assert days_left(served) > 360
    (cluster.path / "sealed").touch()
    before = served.read_bytes()
    assert "the vault is sealed" in cluster.run("pki", "renew", "--yes", code=2).err
    assert served.read_bytes() == before and cluster.members() == processes
    assert cluster.is_healthy() and cluster.has_nothing_to_do()
    assert keys_in_state(cluster) == {"client.key"}


@long_run
def test_a_cluster_moves_to_the_signer_and_replaces_a_member(cluster: Corporate) -> None:
    cluster.write(LINES[-1], "  mode: mutual")
    cluster.run("apply", "--yes")
    cluster.write(LINES[-1], SIGNER)
    assert "etcdpilot pki rotate-ca" in cluster.run("plan").out
    cluster.run("pki", "rotate-ca", "--yes")
    assert all(each == "client.key" or "/retired/" in each for each in keys_in_state(cluster))
    cluster.kill("b")
    shutil.rmtree(cluster.path / "members/b/data")
    with cluster.under_load():
        cluster.run("member", "replace", "b", "--yes")
    assert chain(
        cluster.tls("b", "peer.crt").read_bytes(), (cluster.path / "peers/root.crt").read_bytes()
    )
    assert cluster.is_healthy() and cluster.has_nothing_to_do()
