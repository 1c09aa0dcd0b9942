"""Only `apply` applies the pending edits of a cluster file. Other commands take their purpose."""

import re

import pytest

from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.state.generation_records import KEPT_FILE
from lab.generators.simulate.actions import fault
from lab.generators.simulate.disasters import downgrade
from lab.generators.simulate.fatal_changes import WITHIN_THE_WATCH, set_lifetime
from lab.generators.simulate.second_machine import clone_of, put_in_place
from lab.generators.simulate.variants import HOSTS, NEW, OLD, OLD_PATCHED
from lab.generators.simulate.world.machine import FATAL_OPTION
from lab.support.extent import long_case, only_long
from tests.simulation.story_steps import apply_quota, must, wait

UPKEEP = "upkeep run --only certificates"
QUOTA = "quota-backend-bytes"


def leaves(user):
    return {
        (host, path): read_certificate(file.content)
        for host, machine in user.world.machines.items()
        for path, file in machine.files.items()
        if path.endswith(("/server.crt", "/peer.crt", "/patroni.crt"))
    }


def shape(facts):
    return (
        facts.subject,
        facts.issuer,
        facts.hosts,
        facts.key_algorithm,
        facts.key_size,
        (facts.not_after - facts.not_before).days,
    )


def edit_certificates(site, document):
    edits = {"key": "ecdsa-p384", "lifetime": {"leaf": "30d"}, "subject": {"O": "other"}}
    document.setdefault("tls", {}).update(edits)
    document["members"][0]["extra-names"] = ["new.example"]


def edit_places(site, document):
    edit_certificates(site, document)
    document["members"][1]["host"] = HOSTS[4]
    document["members"][2] = {"name": "etcd-9", "host": HOSTS[3]}
    document["consumers"][0]["hosts"] = [HOSTS[0]]


def edit_signer(site, document):
    document.setdefault("tls", {})["signer"] = site.new_signer("next")


def edit_mode(site, document):
    document["tls"] = {"mode": "off"}


@pytest.mark.parametrize(
    ("tls", "edit", "is_kept"),
    [
        ("own", edit_places, True),
        ("own", edit_certificates, False),
        ("signer", edit_signer, True),
        long_case("own", edit_signer, False),
        long_case("own", edit_mode, True),
    ],
)
def test_a_renewal_replaces_each_certificate_by_one_like_it(begin, tls, edit, is_kept):
    user = begin(tls=tls, consumers=True)
    before = leaves(user)
    with user.site.editing() as document:
        edit(user.site, document)
    if not is_kept:
        (user.site.state / KEPT_FILE).unlink()
    wait(user, 300)
    must(user, UPKEEP)
    after = leaves(user)
    assert after.keys() == before.keys() and user.site.read() == document
    for place, facts in before.items():
        assert after[place].not_after > facts.not_after and shape(after[place]) == shape(facts)


def test_a_key_type_that_a_person_has_rolled_out_stays(begin):
    user = begin()
    with user.site.editing() as document:
        document.setdefault("tls", {})["key"] = "ecdsa-p384"
    must(user, "pki renew")
    wait(user, 300)
    must(user, UPKEEP)
    assert {each.key_size for each in leaves(user).values()} == {384}


def test_a_replacement_leaves_the_edits_pending(begin):
    user = begin()
    with user.site.editing() as document:
        edit_certificates(user.site, document)
        document["etcd"].setdefault("options", {})["snapshot-count"] = 4321
        document["upkeep"] = {"automatic": ["replace"], "spare": [HOSTS[3]]}
    fault(user, "lose", 2)
    for _ in range(3):
        user.type("upkeep run --only repair")
        wait(user, 1)
    assert user.site.read()["members"][2]["host"] == HOSTS[3], user.transcript[-1]
    assert {each.key_size for each in leaves(user).values()} == {256}
    assert "snapshot-count" in user.type("plan").text
    must(user, "apply")


@pytest.mark.parametrize("command", [UPKEEP, "pki renew"])
def test_a_member_that_is_down_is_renewed(begin, command):
    user = begin()
    before = leaves(user)
    fault(user, "stop", 1)
    wait(user, 300)
    said = user.type(command).text
    assert all(x.not_after > before[place].not_after for place, x in leaves(user).items()), said


# ---- commands that a person types ----


def edit_much(user):
    """Turn TLS off, set an option, and remove a member."""
    with user.site.editing() as document:
        document["tls"] = {"mode": "off"}
        document["etcd"]["options"] = {"max-txn-ops": 200}
        del document["members"][2]


def running(user, option="max-txn-ops"):
    return {each.options["name"]: each.options.get(option) for each in user.world.processes}


def upgrade(user, release=OLD_PATCHED):
    return f"upgrade {release} --etcd-dir {user.site.binaries(release)}"


@pytest.mark.parametrize(
    ("command", "members"),
    [
        ("restore latest", (0, 1, 2)),
        (f"member add etcd-3 {HOSTS[3]}", (0, 1, 2, 3)),
        ("member remove etcd-1", (0, 2)),
        (upgrade, (0, 1, 2)),
        long_case(f"member replace etcd-1 {HOSTS[3]}", (0, 1, 2)),
        long_case(f"migrate --to {HOSTS[0]} --to {HOSTS[2]} --to {HOSTS[3]}", (0, 2, 3)),
        long_case("pki rotate-ca", (0, 1, 2)),
        long_case("pki renew", (0, 1, 2)),
        long_case("restart", (0, 1, 2)),
        long_case("backup schedule daily --on-members", (0, 1, 2)),
    ],
)
def test_a_command_leaves_the_edits_that_are_not_its_purpose_to_apply(begin, command, members):
    user = begin()
    edit_much(user)
    said = must(user, command(user) if callable(command) else command)
    assert "stay pending" in said and "+ tls.mode: off" in said
    assert running(user) == {f"etcd-{number}": None for number in members}
    assert all(running(user, "cert-file").values())

    must(user, "apply --allow-removal etcd-2")
    staying = [f"etcd-{number}" for number in members if number != 2]
    assert running(user) == dict.fromkeys(staying, "200")
    assert not any(running(user, "cert-file").values())


@pytest.mark.parametrize(("count", "name"), [(2, "etcd-1"), (3, "etcd-1"), (3, "etcd-2")])
def test_a_pod_that_only_the_cluster_file_counts_can_be_removed_from_it(begin, count, name):
    user = begin(in_pods=True, members=1)
    with user.site.editing() as document:
        document["members"] = count
    must(user, f"member remove {name}")
    assert {each["name"] for each in user.members} == {f"etcd-{x}" for x in range(count)} - {name}
    assert list(running(user)) == ["etcd-0"]


def test_a_recovery_takes_only_the_hosts_of_lost_members(begin):
    user = begin()
    fault(user, "lose", 1)
    fault(user, "wipe", 2)
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 200}
        document["members"][0]["host"] = HOSTS[4]
        document["members"][1]["host"] = HOSTS[3]
    must(user, "recover quorum")
    assert {each.machine.address for each in user.world.processes} == {HOSTS[x] for x in (0, 2, 3)}
    assert set(running(user).values()) == {None}


def test_a_restore_at_another_site_takes_its_hosts_and_no_other_edit(begin):
    user = begin(members=1)
    fault(user, "lose", 0)
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 200}
        document["members"][0]["host"] = HOSTS[3]
    must(user, "restore latest")
    assert user.world.leader.machine.address == HOSTS[3] and running(user) == {"etcd-0": None}


@pytest.mark.parametrize(("before", "restored"), [(2000, 1 << 30), (1 << 29, 1 << 29)])
def test_a_restore_shows_and_takes_a_higher_quota_only_if_the_backup_needs_it(
    begin, before, restored
):
    user = begin(members=1)
    apply_quota(user, before)
    with user.site.editing() as document:
        document["etcd"]["options"] = {"quota-backend-bytes": 1 << 30, "max-txn-ops": 200}
    said = must(user, "restore latest").partition("Type the name")[0]
    assert ("This applies edits" in said) == (restored != before)
    assert running(user, "quota-backend-bytes") == {"etcd-0": str(restored)}
    assert running(user) == {"etcd-0": None}


def test_missing_keys_come_back_while_an_edit_that_turns_tls_off_is_pending(begin):
    user = begin()
    must(user, "kv put /late 1")
    with user.site.editing() as document:
        document["tls"] = {"mode": "off"}
    way_back = re.search(r"etcdpilot (undo \w+)", must(user, "restore latest"))[1]
    must(user, f"{way_back} --only-missing --yes")
    assert b"/late" in user.world.leader.store.keys


def with_small_quota(user, **pending):
    """Apply a quota that no snapshot fits into, and leave these options pending."""
    apply_quota(user, 2000)
    with user.site.editing() as document:
        document["etcd"]["options"] |= {"max-txn-ops": 200} | pending


@pytest.mark.parametrize(
    ("wiped", "command"),
    [
        ((), "restore latest"),
        ((1, 2), "recover quorum"),
        ((0, 1, 2), "repair --yes --accept-data-loss"),
    ],
)
@pytest.mark.parametrize("pending", [{}, {QUOTA: 1 << 30}], ids=["no edit", "edited"])
def test_data_that_does_not_fit_gets_a_higher_quota_after_the_question(
    begin, wiped, command, pending
):
    user = begin()
    with_small_quota(user, **pending)
    for number in wiped:
        fault(user, "wipe", number)
    assert f"+ etcd.options.{QUOTA}" in must(user, command).partition("✓")[0]
    assert set(running(user, QUOTA).values()) == {str(pending.get(QUOTA, 1 << 20))}
    assert set(running(user).values()) == {None}
    must(user, "apply")
    assert set(running(user, QUOTA).values()) == {str(pending.get(QUOTA, 1 << 20))}
    assert set(running(user).values()) == {"200"}


@only_long
def test_a_member_with_a_quota_of_its_own_gets_the_higher_one_too(begin):
    user = begin()
    with_small_quota(user)
    with user.site.editing() as document:
        small = int(document["etcd"]["options"][QUOTA])
        document["members"][0]["options"] = {QUOTA: small + 1}
    must(user, "apply")
    must(user, "restore latest")
    assert set(running(user, QUOTA).values()) == {str(1 << 20)}


def test_a_dry_run_shows_the_higher_quota_and_leaves_the_cluster_file(begin):
    user = begin(members=1)
    with_small_quota(user)
    text = user.site.file.read_text()
    assert f"+ etcd.options.{QUOTA}: 1MiB" in must(user, "restore latest --dry-run")
    assert user.site.file.read_text() == text


def test_a_restore_takes_a_newer_release_only_if_the_backup_needs_it(begin, tmp_path):
    newer = begin(members=1, tls="off", release=NEW)
    must(newer, f"backup save {tmp_path}/newer.db")
    user = begin(members=1, tls="off")
    with user.site.editing() as document:
        document["etcd"] |= {"version": NEW, "source": {"directory": str(user.site.binaries(NEW))}}
    must(user, "restore latest")
    assert user.world.leader.version == OLD
    said = user.site.must("restore", f"{tmp_path}/newer.db", "--of-another-cluster")
    assert f"+ etcd.version: {NEW}" in said
    assert {each.version for each in user.world.processes} == {NEW}


def test_an_edit_that_was_taken_back_after_an_interruption_is_not_restored(begin):
    user = begin()
    text = user.site.file.read_text()
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 200}
    user.type("apply", killed_at="restart etcd")
    user.site.file.write_text(text)
    must(user, "restore latest")
    assert set(running(user).values()) == {None}


def test_what_a_colleague_has_applied_is_not_taken_for_pending(begin):
    user = begin()
    mine = clone_of(user)
    with user.site.editing() as document:
        document["etcd"]["watch-after-change"] = "20s"
    must(user, "apply")
    put_in_place(user, user.site.file.read_text(), mine.state)
    assert "pending" not in must(user, f"member add etcd-3 {HOSTS[3]}")


# ---- `apply` without a quorum ----


def test_a_stopped_cluster_starts_as_it_ran_and_a_fatal_edit_is_rolled_back(begin):
    user = begin()
    must(user, "down")
    set_lifetime(user, WITHIN_THE_WATCH)
    assert user.type("apply").code != 0
    user.world.pass_time(60)
    assert running(user, FATAL_OPTION) == dict.fromkeys(user.site.first_members)
    assert user.world.leader


@pytest.mark.parametrize("members", [3, long_case(1), long_case(2)])
def test_one_apply_starts_a_stopped_cluster_and_rolls_an_edit_out(begin, members):
    user = begin(members=members)
    must(user, "down")
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 200}
    must(user, "apply")
    assert running(user) == dict.fromkeys(user.site.first_members, "200")


def test_an_edit_is_applied_at_once_if_the_members_do_not_start_without_it(begin):
    user = begin()
    must(user, "down")
    for machine in user.world.machines.values():
        for path, file in machine.files.items():
            if path.endswith(".env"):
                machine.files[path] = file._replace(
                    content=file.content + b"ETCD_CLIENT_CERT_FILE=/no\n"
                )
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 200}
    assert "its file /no is missing" in must(user, "apply")
    assert running(user) == dict.fromkeys(user.site.first_members, "200")


def test_an_upgrade_edits_no_file_while_the_members_lack_the_release_that_they_ran(begin):
    user = begin()
    downgrade(user)
    text = user.site.file.read_text()
    assert f"upgrade {OLD} --etcd-dir" in must(user, upgrade(user), 2)
    assert user.site.file.read_text() == text
    must(user, upgrade(user, OLD))
    must(user, upgrade(user))
    assert {each.version for each in user.world.processes} == {OLD_PATCHED}
