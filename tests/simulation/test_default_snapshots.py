"""Members that etcdpilot installs take snapshots by default, also with authentication."""

import json
import shlex

import pytest

from etcdpilot.state.passphrases import PASSPHRASE
from lab.generators.simulate.actions import fault
from lab.support.extent import long_case
from tests.simulation.story_steps import must, wait

KEY = "/etc/etcd/tls/snapshots.key"
REFUSED = "The snapshots of etcd-0 fail"
NONE_TAKEN = "No snapshots are taken on etcd-0"


def hosts_with(user, ending):
    machines = user.world.machines.values()
    return [each for each in machines if any(path.endswith(ending) for path in each.files)]


def timers(user):
    return hosts_with(user, ".wants/etcd-backup.timer")


def edit(user, section, value):
    with user.site.editing() as document:
        document[section] = value


def has_nothing_to_do(user):
    return user.site.run(("plan", "--exit-code")).code == 0


def diagnosis(user):
    return " ".join(user.type("doctor").text.split())


def as_before_the_default(user):
    for machine in timers(user):
        ours = ("etcd-backup", "/snapshots.", "/var/backups")
        machine.files = {x: y for x, y in machine.files.items() if not any(z in x for z in ours)}


@pytest.mark.parametrize("variant", [{}, {"auth": True}, {"tls": "off"}, {"tls": "given"}], ids=str)
def test_the_first_apply_starts_the_timers_and_a_snapshot(begin, variant):
    user = begin(**variant)
    assert len(timers(user)) == len(hosts_with(user, "Z.db")) == 3
    assert len(hosts_with(user, KEY)) == (3 if variant.get("auth") else 0)
    assert has_nothing_to_do(user) and NONE_TAKEN not in diagnosis(user)


def test_an_adopted_cluster_gets_none_even_after_it_has_our_files(begin):
    user = begin(origin="adopted")
    must(user, "restart")
    must(user, "apply")
    assert not hosts_with(user, "etcd-backup.timer")


def test_false_stops_the_timers_and_keeps_the_snapshots(begin):
    user = begin()
    processes = list(user.world.processes)
    edit(user, "backup", {"on-members": False})
    must(user, "apply")
    assert not timers(user) and len(hosts_with(user, "Z.db")) == 3
    assert has_nothing_to_do(user) and "BAK-003" not in diagnosis(user)
    must(user, "backup schedule --on-members")
    assert len(timers(user)) == 3
    must(user, "backup schedule --on-members --remove")
    assert not timers(user) and has_nothing_to_do(user)
    edit(user, "backup", {"on-members": True})
    must(user, "apply")
    assert len(timers(user)) == 3 and user.world.processes == processes


def test_an_older_cluster_gets_the_certificate_and_the_timers_without_a_restart(begin):
    user = begin(auth=True)
    as_before_the_default(user)
    must(user, "pki status")
    steps = json.loads(user.site.run(("plan", "-o", "json")).out)["steps"]
    assert [each["step"] for each in steps] == ["WriteFiles", "StartTimers"]
    must(user, "apply")
    assert len(hosts_with(user, KEY)) == len(timers(user)) == 3 and has_nothing_to_do(user)


def test_the_certificate_is_only_roots_and_is_renewed_and_rotated(begin):
    user = begin(auth=True, members=1)
    (host,) = timers(user)
    keys = [host.files[KEY]]
    with user.site.editing() as document:
        document["tls"]["lifetime"] = {"leaf": "1y"}
    must(user, "apply")
    must(user, "pki rotate-ca")
    keys.append(host.files[KEY])
    wait(user, 300)
    must(user, "pki renew")
    keys.append(host.files[KEY])
    assert len({key.content for key in keys}) == 3
    assert {(key.mode, key.owner) for key in keys} == {(0o600, "root")}


@pytest.mark.parametrize("tls", ["given", "off"])
def test_without_a_certificate_apply_goes_on_and_doctor_says_so(begin, tls):
    user = begin(tls=tls, members=1)
    edit(user, "auth", {"users": [{"name": "app"}]})
    assert NONE_TAKEN in " ".join(must(user, "apply").split())
    assert not timers(user) and has_nothing_to_do(user) and NONE_TAKEN in diagnosis(user)
    if tls == "given":
        with user.site.editing() as document:
            document["tls"]["client-file"] = "client"
    else:
        edit(user, "backup", {"on-members": False})
    must(user, "apply")
    assert len(timers(user)) == (tls == "given") and NONE_TAKEN not in diagnosis(user)


def test_plan_and_doctor_say_that_the_timers_lose_their_login_with_the_section_auth(begin):
    user = begin(auth=True, members=1)
    with user.site.editing() as document:
        del document["auth"]
    assert "no longer log in as root" in " ".join(must(user, "apply").split())
    said = diagnosis(user)
    assert REFUSED in said and "`client-file: client`" in said
    with user.site.editing() as document:
        document.setdefault("tls", {})["client-file"] = "client"
    must(user, "apply")
    assert REFUSED not in diagnosis(user)
    assert b"--cert=/etc/etcd/tls/client.crt" in b"".join(
        x.content for x in timers(user)[0].files.values()
    )


def test_an_outside_signer_is_not_asked_for_that_certificate_alone(begin):
    user = begin(tls="signer", auth=True)
    assert len(hosts_with(user, KEY)) == 3
    as_before_the_default(user)
    assert has_nothing_to_do(user) and NONE_TAKEN in diagnosis(user)
    assert "etcdpilot backup schedule --on-members" in diagnosis(user)
    must(user, "backup schedule --on-members")
    assert len(hosts_with(user, KEY)) == len(timers(user)) == 3
    assert has_nothing_to_do(user) and NONE_TAKEN not in diagnosis(user)


def test_without_the_passphrase_of_the_ca_apply_goes_on(begin, monkeypatch):
    user = begin(auth=True, members=1)
    with user.site.editing() as document:
        document["tls"]["authority-passphrase"] = True
    monkeypatch.setenv(PASSPHRASE, "a long passphrase")
    must(user, "apply")
    as_before_the_default(user)
    monkeypatch.delenv(PASSPHRASE)
    must(user, "apply")
    assert not timers(user) and NONE_TAKEN in diagnosis(user)
    monkeypatch.setenv(PASSPHRASE, "a long passphrase")
    must(user, "apply")
    assert len(hosts_with(user, KEY)) == len(timers(user)) == 1


def test_a_restore_gives_an_emptied_host_its_timer_and_certificate(begin):
    user = begin(auth=True)
    must(user, "backup save")
    as_before_the_default(user)
    must(user, "restore latest")
    assert len(hosts_with(user, KEY)) == len(timers(user)) == 3 and has_nothing_to_do(user)


def test_a_removed_member_keeps_its_snapshots_and_the_plan_says_so(begin):
    user = begin(auth=True)
    said = must(user, "member remove etcd-2")
    (command,) = (line for line in said.splitlines() if "-delete" in line)
    assert shlex.split(command)[:2] == ["find", "/var/backups/etcd/prod"]
    assert len(hosts_with(user, "Z.db")) == 3
    assert len(timers(user)) == len(hosts_with(user, KEY)) == 2


@pytest.mark.parametrize(
    "command",
    [
        "upkeep run",
        "pki renew",
        "pki rotate-ca",
        "repair --yes",
        long_case("restart"),
        long_case("defrag --all"),
        long_case("up"),
    ],
)
def test_missing_timers_hold_up_no_other_command(begin, command):
    """After an upgrade of etcdpilot, a timer on the controller may run long before `apply`."""
    user = begin(auth=True)
    as_before_the_default(user)
    host = user.world.machines[user.site.read()["members"][0]["host"]]
    before = host.read("/etc/etcd/tls/server.crt")
    if command.startswith("repair"):
        fault(user, "wipe", 0)
    else:
        wait(user, 300)
    must(user, command)
    if command.startswith(("upkeep", "pki")):
        assert host.read("/etc/etcd/tls/server.crt") != before


def test_repair_gives_a_reinstalled_host_its_timer_and_certificate(begin):
    user = begin(auth=True)
    fault(user, "wipe", 0)
    host = user.world.machines[user.site.read()["members"][0]["host"]]
    host.files = {x: y for x, y in host.files.items() if "backup" not in x and "snapshots" not in x}
    must(user, "repair --yes")
    assert len(hosts_with(user, KEY)) == len(timers(user)) == 3 and has_nothing_to_do(user)
