"""Sequences with `tls: {certificates: requested}`, in which the user follows the advice."""

import shlex

import pytest

from lab.generators.simulate import advice
from lab.generators.simulate.actions import DAY, fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import filled_in
from lab.generators.simulate.variants import HOSTS

NEW = HOSTS[5:8]


def advised(user, result):
    return [filled_in(user, words) for words in advice.advised(result)]


def follow(user, commands):
    for words in commands:
        result = user.type_literally(words)
        assert result.code == 0, result.text


def import_signed(user):
    return user.type(f"pki import {shlex.join(user.site.signed_files)}")


def wait(user, days):
    user.world.pass_time(days * DAY)
    user.world.settle()


@pytest.mark.parametrize(
    ("command", "hosts"),
    [
        (f"member add etcd-3 {NEW[0]}", (*HOSTS[:3], NEW[0])),
        (f"member add {NEW[0]}", (*HOSTS[:3], NEW[0])),
        (f"member replace etcd-2 {NEW[0]}", (*HOSTS[:2], NEW[0])),
        (f"migrate --to {NEW[0]} --to {NEW[1]} --to {NEW[2]}", NEW),
    ],
)
def test_the_advice_for_a_new_host_finishes_the_command(begin, command, hosts):
    user = begin(tls="requested", selection="--state")
    if "replace" in command:
        fault(user, "lose", 2)
    refused = user.type(command)
    assert refused.code == 3
    request, *rest = advised(user, refused)
    follow(user, [request])
    assert NEW[0] in user.type("pki request").text  # listing the requests does not change them
    follow(user, rest)
    assert len(rest) == 2
    assert tuple(each["host"] for each in user.members) == hosts
    assert why_unhealthy(user) == ""


def test_a_member_that_will_move_keeps_working_with_its_new_certificates(begin):
    user = begin(tls="requested")
    refused = user.type(f"member update etcd-1 {NEW[0]}")
    request, import_, again, *_ = advised(user, refused)
    assert again == ("member", "update", "etcd-1", NEW[0])
    follow(user, [request, ("apply",), import_, import_, ("apply",)])
    assert why_unhealthy(user) == ""
    fault(user, "stop", 1)
    old, new = (user.world.machines[host] for host in (HOSTS[1], NEW[0]))
    new.data, old.data = old.data, {}
    follow(user, [again])
    assert user.members[1]["host"] == NEW[0] and why_unhealthy(user) == ""


@pytest.mark.parametrize("command", ["apply", "plan", f"member add etcd-3 {NEW[0]}"])
def test_one_request_and_one_import_replace_all_expired_certificates(begin, command):
    user = begin(tls="requested")
    wait(user, 400)
    refused = user.type(command)
    assert refused.text.count("pki request") == 1, refused.text
    follow(user, advised(user, refused))
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("days", [350, 400])
def test_doctor_leads_to_new_certificates(begin, days):
    user = begin(tls="requested")
    wait(user, days)
    told = user.type("doctor").text
    assert "replace the old files" not in told and "etcdpilot pki request" in told
    assert user.type("pki request").text.count("its certificate expire") == 7
    assert import_signed(user).code == 0 and user.type("apply").code == 0
    assert "TLS-001" not in user.type("doctor").text


def test_certificates_can_be_imported_while_others_have_expired(begin):
    user = begin(tls="requested")
    wait(user, 400)
    user.type("pki request etcd-0")
    imported = import_signed(user)
    assert imported.code == 0, imported.text
    assert advised(user, imported) == [("pki", "request", "etcd-1", "etcd-2", "operator")]


@pytest.mark.parametrize("address", ["etcd-3", "=a", "../x=a", "etcd-3=a b", "operator=a"])
def test_a_wrong_address_creates_no_request(begin, address):
    user = begin(tls="requested")
    result = user.site.run(("pki", "request", "--new-address", address), 0, user.between_steps)
    assert result.code == 2, result.text
    assert not list(user.site.state.rglob("*.csr"))


def test_a_member_whose_removal_is_pending_can_get_new_certificates(begin):
    user = begin(tls="requested")
    with user.site.editing() as document:
        document["members"].pop(1)
    assert user.type("pki request etcd-1").code == 0
    imported = import_signed(user)
    assert imported.code == 0 and "etcd-1-peer" in imported.text, imported.text
