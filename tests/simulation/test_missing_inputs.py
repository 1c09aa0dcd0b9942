"""A file that the cluster file names stops only the commands that use it, before they write."""

import shutil

import pytest

from lab.generators.simulate.actions import fault, lose_state
from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from lab.generators.simulate.world import patroni
from tests.simulation.story_steps import must


def give_password_file(user, name, roles=("orders",)):
    file = user.site.file.parent / f"{name}.pw"
    file.write_text(f"secret-of-{name}\n")
    file.chmod(0o600)
    with user.site.editing() as document:
        document["auth"]["users"].append(
            {"name": name, "roles": list(roles), "password-file": file.name}
        )
    return file


def survive_an_outage(user, unread_store=""):
    """Run the commands of a bad night. Each must succeed.

    A rebuild uses the stores, which may have newer data. So it asks about one that it cannot read.
    """
    must(user, "status")
    must(user, "backup save")
    for damage in ("stop", "wipe"):
        fault(user, damage, 1)
        must(user, "repair --yes")
    fault(user, "wipe", 1)
    fault(user, "wipe", 2)
    assert "etcdpilot repair" in must(user, "doctor", code=1)
    if unread_store:
        assert unread_store in must(user, "repair --yes --rebuild", code=3)
        must(user, "repair --yes --rebuild --accept-data-loss")
    else:
        must(user, "repair --yes --rebuild")
    must(user, "restore latest --yes")


@pytest.mark.parametrize(
    "spoil", [lambda file: file.unlink(), lambda file: file.chmod(0o644)], ids=["missing", "open"]
)
def test_the_password_file_of_an_application_blocks_no_recovery(begin, spoil):
    user = begin(auth=True)
    file = give_password_file(user, "ledger")
    must(user, "apply --yes")
    spoil(file)
    must(user, "doctor")
    survive_an_outage(user)
    assert user.world.leader.store.users["ledger"].password == "secret-of-ledger"


def test_apply_keeps_a_password_whose_file_is_missing_and_refuses_a_faulty_file(begin):
    user = begin(auth=True)
    file = give_password_file(user, "ledger")
    must(user, "apply --yes")
    file.chmod(0o644)
    assert "chmod 600" in must(user, "apply --yes", code=2)
    file.unlink()
    assert "The password of ledger stays as it is" in must(user, "apply --yes")
    assert user.world.leader.store.users["ledger"].password == "secret-of-ledger"


def test_a_new_user_without_its_file_is_refused_before_the_first_write(begin):
    user = begin(auth=True)
    give_password_file(user, "ledger", roles=("other",)).unlink()
    with user.site.editing() as document:
        permissions = [{"access": "read", "key": "/a"}]
        document["auth"]["roles"].append({"name": "other", "permissions": permissions})
    changes = user.world.changes
    assert "The password of ledger is missing" in must(user, "apply --yes", code=3)
    assert user.world.changes == changes
    must(user, "status")
    fault(user, "wipe", 1)
    must(user, "repair --yes")
    assert "ledger" not in user.world.leader.store.users


def test_a_consumer_keeps_its_password_when_it_gets_new_endpoints(begin):
    user = begin(auth=True, consumers=True)
    password = user.site.password_of("patroni")
    (user.site.state / "passwords/patroni").unlink()
    fault(user, "lose", 2)
    must(user, f"repair --yes --lost etcd-2 --new-host {HOSTS[3]}")
    settings = user.world.machines[PATRONI_HOST].files[patroni.SETTINGS].content.decode()
    assert HOSTS[3] in settings and password in settings
    assert user.world.leader.store.users["patroni"].password == password


def test_provided_certificates_are_needed_only_by_apply_and_by_a_new_host(begin):
    user = begin(tls="given")
    shutil.rmtree(user.site.file.parent / "pki")
    survive_an_outage(user)
    changes = user.world.changes
    assert "member.crt, is missing" in must(user, "apply --yes", code=3)
    assert "is missing" in must(user, f"member add etcd-3 {HOSTS[3]} --yes", code=3)
    assert user.world.changes == changes


def test_the_certificate_of_a_signer_is_taken_from_the_state(begin):
    user = begin(tls="signer")
    copy = shutil.copy(user.site.file.parent / "vault.crt", user.site.home / "ca.crt")
    with user.site.editing() as document:
        document["tls"]["signer"]["cert"] = str(copy)
    must(user, "apply --yes")
    copy.unlink()
    survive_an_outage(user)
    must(user, "pki renew --yes")


def test_files_for_other_tasks_block_no_recovery(begin):
    user = begin(consumers=True)
    with user.site.editing() as document:
        store = {"store": "s3://bucket/etcd", "endpoint": "http://127.0.0.1:1"}
        document["backup"]["copy"] = store | {"credentials-file": "gone.ini"}
        document["etcd"]["source"] = {"directory": "/gone"}
        document["hosts"] = {"ssh": {"sudo-password-file": "gone"}}
        document["upkeep"]["notify"] = {"command": "/gone/notify", "apprise": "gone.yaml"}
        document["upkeep"]["heartbeat-file"] = "gone"
        other = {"program": "other", "name": "shop", "hosts": [HOSTS[5]], "unit": "shop"}
        document["consumers"].append(other | {"file": "/etc/shop.conf", "template": "gone.tmpl"})
    survive_an_outage(user, unread_store=store["store"])


def name_further_files(user):
    """Return the paths of files for a new machine, by their keys. None of them exists."""
    folder = user.site.file.parent
    paths = {
        "hosts.ssh.sudo-password-file": user.site.home.parent / "secrets" / "etcd-sudo",
        "hosts.ssh.identity": folder / "id_ed25519",
        "backup.copy.credentials-file": folder / "s3.ini",
        "upkeep.heartbeat-file": folder / "heartbeat.txt",
    }
    with user.site.editing() as document:
        ssh = document.setdefault("hosts", {}).setdefault("ssh", {})
        ssh["sudo-password-file"] = str(paths["hosts.ssh.sudo-password-file"])
        ssh["identity"] = "id_ed25519"
        document["upkeep"] = {"heartbeat-file": "heartbeat.txt"}
        document["backup"]["copy"] = {
            "store": "s3://backups/etcd",
            "endpoint": "http://127.0.0.1:9",
            "credentials-file": "s3.ini",
        }
    return paths


def test_a_colleague_learns_of_all_missing_files_at_once(begin):
    user = begin(auth=True)
    password = give_password_file(user, "ledger")
    must(user, "apply --yes")
    must(user, "backup save")
    lose_state(user)
    password.unlink()
    paths = name_further_files(user) | {"auth.users[ledger].password-file": password}
    take_over = f"state take-over --decrypt-with {user.site.home}/recovery.key"

    def named_in(text):
        return {key for key, path in paths.items() if f"{path} (`{key}`)" in text}

    assert named_in(must(user, "doctor", code=1)) == set(paths)
    assert named_in(must(user, f"{take_over} --dry-run", code=2)) == set(paths)
    assert named_in(must(user, take_over, code=2)) == set(paths)
    assert not user.site.state.exists()

    paths["hosts.ssh.identity"].touch(0o600)  # a terminal can ask for the password of sudo
    others = set(paths) - {"hosts.ssh.identity"}
    assert named_in(must(user, take_over)) == others
    assert named_in(must(user, "doctor --details")) == others


def test_the_list_of_missing_files_repeats_no_password_that_stands_in_place_of_a_path(begin):
    user = begin(auth=True)
    with user.site.editing() as document:
        entry = {"name": "ledger", "roles": ["orders"], "password-file": "Tr0ub4dor.3"}
        document["auth"]["users"].append(entry)
    text = must(user, "doctor --details", code=1)
    assert "`auth.users[ledger].password-file`" in text and "Tr0ub4dor" not in text


@pytest.mark.parametrize("can_log_in", [True, False])
def test_status_on_a_new_machine_names_the_take_over(begin, can_log_in):
    user = begin()
    lose_state(user)
    for machine in user.world.machines.values():
        machine.refuses_logins = not can_log_in
    text = must(user, "status", code=1)
    assert text.count("etcdpilot state take-over") == 1
    assert "TLS-010" not in text and "backup save" not in text
