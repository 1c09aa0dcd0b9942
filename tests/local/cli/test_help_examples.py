"""Runs the examples of the help that need no other hosts."""

import re
import shlex
import shutil
from copy import replace
from dataclasses import astuple
from datetime import UTC, datetime

import pytest
import yaml

from etcdpilot.libs.envelope.age_keys import public_key_of
from etcdpilot.libs.envelope.signatures import new_signing_key
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.upkeep_tasks import OpenProblem, Task, Trouble
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import TASKS
from lab.support.extent import only_long
from tests.support.help_examples import run_examples
from tests.support.outside_ca import OutsideCa

pytestmark = [pytest.mark.local, pytest.mark.timeout(1200)]
UNIT = """\
[Service]
Type=notify
EnvironmentFile=/etc/etcd/etcd.env
ExecStart=/usr/bin/etcd
Restart=on-failure
LimitNOFILE=65536
[Install]
WantedBy=multi-user.target
"""


def note_weak_host(state):
    """Leave the warning that the maintenance would record for a small machine."""
    warning, now = Finding.warning("HOST-007", "etcd-1", "It has one core."), datetime.now(UTC)
    problem = OpenProblem(Trouble.of(warning), Task.DOCTOR, now, now)
    StateFolder(state).amend(TASKS, lambda record: replace(record, problems=(problem,)))


def run_section(section, folder, before=None, variables=None):
    def run(words):
        return astuple(folder.run(*words, code=None, patience=300))

    run_examples(section, folder.path, run, before, variables)


def configure(file, **sections):
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | sections))


def follow_advice(folder, *mistake):
    said = folder.run(*mistake, code=2).err
    words = shlex.split(re.search(r"etcdpilot ((?:member|ctl) .*)", said)[1])
    return folder.run(*words).out


def test_the_examples_about_files(folder):
    folder.environment["KUBECONFIG"] = str(folder.path / "none")
    (folder.path / "etcd.service").write_text(UNIT)
    (folder.path / "etcd.env").write_text("ETCD_DATA_DIR=/var/lib/etcd\n")
    run_section("files", folder)


def test_the_examples_of_daily_work_and_the_advice_for_two_habits(folder):
    def try_habits():
        folder.run("kv", "put", "b", "between")
        assert "between" in follow_advice(folder, "kv", "get", "a", "z")
        folder.run("member", "stop", "etcd-1", "--yes")
        assert "etcd-1" not in folder.members()
        follow_advice(folder, "up", "etcd-1")
        assert "etcd-1" in folder.members()

    (folder.path / "network.json").write_text('{"Network": "10.5.0.0/16"}')
    run_section("daily work", folder, {"down": try_habits})


@only_long
def test_the_examples_of_changes_and_recoveries(folder):
    state = folder.path / ".etcdpilot/test"

    def lose_quorum():
        folder.run("down")
        for name in ("etcd-1", "etcd-2"):
            shutil.rmtree(state / "members" / name / "data")

    def damage_databases():
        for database in state.glob("members/*/data/member/snap/db"):
            with database.open("r+b") as file:
                file.write(bytes(8192))

    def lose_ca_keys():
        folder.run("down")
        for key in state.glob("authorities/*.key"):
            key.unlink()

    backup = {"store": f"{folder.path}/backups", "stream": True}
    before = {
        "backup stream": lambda: configure(state / "cluster.yaml", backup=backup),
        'upkeep accept HOST-007 --reason "staging has small machines"': lambda: note_weak_host(
            state
        ),
        "recover quorum": lose_quorum,
        "recover quorum --member etcd-0": lose_quorum,
        "recover data etcd-data --out saved.db": lambda: shutil.copytree(
            state / "members/etcd-0/data", folder.path / "etcd-data"
        ),
        "recover data": damage_databases,
        "pki rescue --new-ca": lose_ca_keys,
    }
    run_section("changes", folder, before)


def describe_cluster(folder, **sections):
    """Write a cluster file with one local member, which is not built yet."""
    folder.run("up", "--members", "1")
    file = folder.path / "cluster.yaml"
    text = (folder.path / ".etcdpilot/dev/cluster.yaml").read_text()
    folder.run("destroy", "--yes-i-mean", "dev")
    file.write_text(text)
    configure(file, **sections)
    return file


@only_long
def test_the_examples_about_the_state(folder):
    folder.run("state", "new-key", "recovery.key")
    key = folder.path / "recovery.key"
    readers = {"encrypt-to": [public_key_of(key.read_text())]}
    backup = {"store": f"file://{folder.path}/backups", **readers}
    backup["recovery-key"] = readers["encrypt-to"][0]
    file = describe_cluster(folder, backup=backup)
    folder.environment["ETCDPILOT_PASSPHRASE"] = "a passphrase for the copies"
    folder.run("apply", "--yes")
    folder.run("pki", "client", "web")
    signer = folder.run("backup", "save", "-o", "json").document["manifest"]["signature"]["key"]
    old_key = new_signing_key()[1]
    configure(file, backup=backup | {"signed-by": [signer, old_key]})

    def lose_state():
        shutil.rmtree(folder.path / ".etcdpilot/dev")

    def name_store():
        (folder.path / "team").mkdir()
        folder.environment["ETCDPILOT_DECRYPT_WITH"] = str(key)
        configure(file, state={"store": f"file://{folder.path}/team", **readers})

    before = {
        "state import etcd.state": lose_state,
        "state take-over --decrypt-with recovery.key": lose_state,
        "state share": name_store,
    }
    run_section("state", folder, before, {"OLD_KEY": old_key})


@only_long
def test_the_examples_about_requested_certificates(folder):
    describe_cluster(folder, tls={"certificates": "requested"})
    company = OutsideCa.make(folder.path / "company")
    shutil.copy(company.folder / "chain.crt", folder.path / "company-ca.crt")

    def sign(requests, target):
        signed = map(company.sign, (folder.path / requests).glob("*.csr"))
        (folder.path / target).write_text("".join(each.read_text() for each in signed))

    before = {
        "pki import signed.crt --ca company-ca.crt": lambda: sign("csr", "signed.crt"),
        "pki import renewed.crt": lambda: sign("renewal", "renewed.crt"),
    }
    run_section("requested certificates", folder, before)
