"""A renewed certificate is watched until its client has it."""

import errno
import json
import shutil
from copy import replace

import yaml

from etcdpilot.applying import client_issuing
from lab.generators.simulate.actions import fault
from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from lab.generators.simulate.world import patroni
from tests.simulation.story_steps import must, wait

UPKEEP = "upkeep run --only certificates"


def issue(user, name, options=""):
    must(user, f"pki client {name} --out {user.site.home / name} {options}")
    return user.site.home / name


def rows(user):
    report = json.loads(user.site.run(("pki", "status", "-o", "json")).text)
    return [each for each in report["certificates"] if each["place"] == "issued"]


def findings(user):
    return [finding for row in rows(user) for finding in row["findings"]]


def follow(user, command):
    result = user.type_literally(tuple(command["argv"][1:]))
    assert result.code == 0, result.text
    return result.text


def test_the_former_certificate_is_watched_until_a_person_confirms_the_new_one(begin):
    user = begin()
    folder = issue(user, "billing")
    issue(user, "local", "--in-place")
    ends = rows(user)[0]["not_after"][:10]
    wait(user, 250)
    must(user, UPKEEP)
    (first,) = findings(user)
    assert (first["rule"], first["severity"]) == ("TLS-022", "warning")
    assert ends in first["what"] and f"{folder}/billing.key" in first["remedy"]

    must(user, "pki renew")
    wait(user, 105)
    assert ends in must(user, UPKEEP, 1) and ends in must(user, "doctor", 1)
    assert "renewed again" in follow(user, first["commands"][0])
    must(user, "upkeep status")
    (second,) = findings(user)
    assert second["severity"] == "info"
    follow(user, second["commands"][0])
    assert not findings(user)


def test_files_that_come_back_from_before_a_rotation_are_not_ok(begin):
    user = begin(members=1)
    folder = issue(user, "shop", "--in-place")
    old = shutil.copytree(folder, user.site.home / "old")
    must(user, "pki rotate-ca")
    shutil.copytree(old, folder, dirs_exist_ok=True)
    (finding,) = findings(user)
    assert (finding["rule"], finding["severity"]) == ("TLS-010", "error")
    assert "shop.crt" in must(user, "doctor", 1)
    follow(user, finding["commands"][0])
    assert not findings(user)


def test_moved_files_are_announced_and_a_retired_client_is_forgotten(begin):
    user = begin()
    for name in ("billing", "retired"):
        shutil.rmtree(issue(user, name, "--in-place"))
    wait(user, 355)
    must(user, UPKEEP, 1)
    moved, retired = findings(user)
    follow(user, retired["commands"][-1])
    follow(user, moved["commands"][0])
    assert [each["rule"] for each in findings(user)] == ["TLS-022"]
    follow(user, moved["commands"][1])
    must(user, UPKEEP)
    assert not findings(user)


def test_a_directory_that_cannot_be_written_keeps_its_date_and_stops_no_other(begin, monkeypatch):
    def write_files(directory, *more, write=client_issuing.write_files):
        if directory.name == "billing":
            raise OSError(errno.EROFS, "Read-only file system")
        write(directory, *more)

    user = begin()
    folder = issue(user, "billing")
    issue(user, "web", "--in-place")
    wait(user, 340)
    monkeypatch.setattr(client_issuing, "write_files", write_files)
    said = must(user, UPKEEP, 1)
    assert str(folder) in said and "upkeep install" in said
    assert [each["days_left"] < 30 for each in rows(user)] == [True, False]


def test_a_rotation_knows_a_renewal_that_its_state_lacks_and_yes_confirms_no_delivery(begin):
    user = begin()
    issue(user, "billing")
    record = user.site.state / "clients.json"
    older = record.read_bytes()
    must(user, "pki rotate-ca --until issued")
    record.write_bytes(older)
    assert "pki delivered billing" in must(user, "pki rotate-ca --yes", 3)
    must(user, "pki rotate-ca --yes")
    (rejected,) = findings(user)
    follow(user, rejected["commands"][0])
    must(user, "pki status")


def test_the_answer_before_the_last_phase_of_a_rotation_confirms_the_delivery(begin):
    user = begin()
    issue(user, "billing")
    must(user, "pki rotate-ca")
    assert not findings(user)


def test_the_expiry_on_an_absent_host_is_announced_and_cured_when_it_returns(begin):
    user = begin()
    must(user, UPKEEP)
    machine = user.world.machines[HOSTS[2]]
    user.world.power_off(machine)
    wait(user, 340)
    assert "expires in 24 days" in must(user, UPKEEP, 1)
    assert "write the certificates of etcd-0 and etcd-1" in must(user, "pki renew", 1)
    wait(user, 30)
    user.world.boot(machine)
    user.type(UPKEEP)
    wait(user, 1)
    must(user, "pki status")
    assert "3 of 3 voters answer" in user.type("status").text


def test_a_certificate_of_thirty_days_leaves_two_weeks_for_its_delivery(begin):
    user = begin()
    issue(user, "batch", "--days 30")
    wait(user, 15.5)
    must(user, UPKEEP)
    assert "expires in 14 days" in must(user, "upkeep status")


def test_status_reports_a_short_lived_certificate_as_early_as_pki_status(begin):
    user = begin(members=1)
    shutil.rmtree(issue(user, "batch", "--days 30"))
    wait(user, 15.5)
    must(user, "backup save")
    for command in ("pki status", "status"):
        assert "expires in 14 days" in user.type(command).text


def test_an_expired_client_keeps_no_member_from_being_repaired(begin):
    user = begin()
    issue(user, "batch", "--days 1")
    wait(user, 2)
    must(user, "backup save")
    fault(user, "stop", 1)
    assert "pki client batch" in user.type("repair --yes").text
    assert "3 of 3 voters answer" in user.type("status").text


def test_a_machine_that_takes_over_during_a_rotation_knows_the_renewed_clients(begin):
    user = begin()
    folder = issue(user, "billing")
    must(user, "backup save")
    must(user, "pki rotate-ca --until issued")
    user.site.lose_local_state()
    shutil.rmtree(folder)
    must(user, f"state take-over --decrypt-with {user.site.home}/recovery.key")
    must(user, "pki rotate-ca --yes")


def test_hosts_that_take_no_files_stop_no_other_renewal(begin):
    user = begin(consumers=True)
    issue(user, "web", "--in-place")
    wait(user, 340)
    for host in (HOSTS[0], PATRONI_HOST):
        user.site.world.machines[host].is_read_only = True
    said = must(user, UPKEEP, 1)
    assert f"({HOSTS[0]}) failed" in said and f"({PATRONI_HOST}) failed" in said
    report = json.loads(user.site.run(("pki", "status", "-o", "json")).text)
    ending = {each["place"] for each in report["certificates"] if each["days_left"] < 30}
    assert ending == {"etcd-0", f"patroni on {PATRONI_HOST}"}


def test_a_former_certificate_is_no_error_beside_a_later_one_of_the_same_client(begin):
    user = begin()
    issue(user, "billing")
    wait(user, 250)
    must(user, UPKEEP)
    assert "pki forget billing" in must(user, f"pki client billing --out {user.site.home / 'new'}")
    wait(user, 105)
    assert [each["severity"] for each in findings(user)] == ["warning"]


def test_the_certificate_of_a_removed_user_is_no_longer_watched(begin):
    user = begin()
    with user.site.editing() as document:
        document["auth"] = {"enabled": True, "users": [{"name": "billing"}, {"name": "shop"}]}
    must(user, "apply")
    for name in ("billing", "shop"):
        issue(user, name)
    with user.site.editing() as document:
        del document["auth"]["users"][0]
    must(user, "apply")
    assert [each["path"].rpartition("/")[2] for each in rows(user)] == ["shop.crt"]


def test_a_client_that_became_a_consumer_is_not_reported_as_renewed_or_as_moved(begin):
    user = begin(consumers=True)
    folder = issue(user, "patroni", "--without-user")
    files = user.world.machines[PATRONI_HOST].files
    settings = yaml.safe_load(files[patroni.SETTINGS].content)["etcd3"]
    for option, name in (("cert", "patroni.crt"), ("key", "patroni.key")):
        path = settings[option]
        files[path] = replace(files[path], content=(folder / name).read_bytes())
    said = " ".join(must(user, "pki renew").split())
    assert "renew the certificate of patroni in" not in said and "not where" not in said
    assert "patroni is a consumer, and has its new certificate on its hosts" in said
    assert not rows(user)
