"""`pki revoke`, and the lists that members get. After each command, the simulation's judge checks
that no list has become shorter, and that no member's certificate is on one."""

import json
import re

import pytest

from lab.generators.simulate.actions import fault, lose_state
from lab.generators.simulate.revoking import accepts, members_of
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from lab.generators.simulate.world.patroni import SETTINGS
from lab.support.extent import long_case, only_long
from tests.simulation.story_steps import must


def issue(user, name="web"):
    must(user, f"pki client {name} --out {user.site.home / name}")
    return (user.site.home / name / f"{name}.crt").read_bytes()


def accepting(user, *certificates):
    """Count the members that let one of these certificates in."""
    return sum(any(accepts(each, x) for x in certificates) for each in members_of(user))


def certificates_of(user, name):
    process = next(each for each in user.world.processes if each.options["name"] == name)
    return process.party().certificate, process.party("peer-").certificate


def survivors(user, before):
    return sum(any(now is each for now in user.world.processes) for each in before)


def list_files(user):
    files = ((x, path) for x in user.world.machines.values() for path in x.files)
    return [(machine, path) for machine, path in files if path.endswith(".crl")]


def as_of_earlier_release(user):
    """Take the lists, their options and the serial numbers away."""
    for machine, path in list_files(user):
        del machine.files[path]
        for name, file in machine.files.items():
            content = re.sub(rb"(?m)^ETCD_\w+_CRL_FILE=.*\n", b"", file.content)
            machine.files[name] = file._replace(content=content)
        user.world.stop(machine.service("etcd"))
        user.world.start(machine.service("etcd"))
        user.world.settle()
    for name in ("serials.json", "revoked.json"):
        (user.site.state / name).unlink()
    user.world.pass_time(600)


@pytest.mark.parametrize("variant", [{}, {"in_pods": True}, long_case({"tls": "signer"})], ids=str)
def test_all_certificates_of_a_client_are_refused_and_its_connections_end(begin, variant):
    user = begin(**variant)
    renewed, other = (issue(user), issue(user)), issue(user, "shop")
    before = list(user.world.processes)
    must(user, "pki revoke web --dry-run")
    assert accepting(user, *renewed) == 3

    result = json.loads(user.type("pki revoke web --yes -o json").out)
    assert (len(result["revoked"]), len(result["refusing"]), result["connected"]) == (2, 3, [])
    assert (accepting(user, *renewed), accepting(user, other), survivors(user, before)) == (0, 3, 0)
    must(user, "plan --exit-code")

    must(user, "pki renew --yes")  # which must not let it in again
    assert (user.site.home / "web/web.crt").read_bytes() == renewed[-1]
    must(user, f"pki client web --out {user.site.home / 'web'} --force")
    assert accepting(user, (user.site.home / "web/web.crt").read_bytes()) == 3


@pytest.mark.parametrize("moment", [3, 9, "give etcd-0", "restart"])
def test_the_same_command_finishes_an_interrupted_revocation(begin, moment):
    user = begin()
    certificate, before = issue(user), list(user.world.processes)
    assert user.type("pki revoke web --yes", killed_at=moment).code == KILLED
    must(user, "pki revoke web --yes")
    assert (accepting(user, certificate), survivors(user, before)) == (0, 0)
    assert "restart" not in must(user, "pki revoke web --yes")


def test_a_member_that_was_unreachable_gets_the_list_and_a_restart_later(begin):
    user = begin()
    certificate = issue(user)
    fault(user, "lose", 2)
    assert "has not reached etcd-2" in must(user, "pki revoke web --yes", code=1)
    assert accepting(user, certificate) == 0
    fault(user, "return", 0)
    assert accepting(user, certificate) == 1
    assert "TLS-024" in must(user, "doctor", code=1)
    before = list(user.world.processes)
    must(user, "apply --yes")
    assert (accepting(user, certificate), survivors(user, before)) == (0, 0)
    must(user, "doctor")


@pytest.mark.parametrize("members", [1, long_case(2)])
def test_a_small_cluster_refuses_at_once_and_leaves_the_restart_to_a_person(begin, members):
    user = begin(members=members)
    certificate, before = issue(user), list(user.world.processes)
    assert "etcdpilot restart" in must(user, "pki revoke web --yes")
    assert (accepting(user, certificate), survivors(user, before)) == (0, members)
    assert "AUTH-008" in user.type("doctor --details").text
    must(user, "restart --yes")
    assert "AUTH-008" not in user.type("doctor --details").text


@pytest.mark.parametrize(
    "command", ["member remove etcd-2", f"member replace etcd-2 {HOSTS[3]}"], ids=["remove", "move"]
)
@pytest.mark.parametrize("killed_at", [0, "remove etcd-2"])
def test_a_member_that_leaves_its_host_is_listed_without_a_restart(begin, command, killed_at):
    user = begin()
    former, before = certificates_of(user, "etcd-2"), list(user.world.processes)
    if user.type(f"{command} --yes", killed_at).code:
        must(user, "apply --yes --allow-removal etcd-2")
    assert (accepting(user, *former), survivors(user, before)) == (0, 2)
    must(user, "plan --exit-code")


def test_a_lost_host_is_listed_when_its_member_is_removed(begin):
    user = begin(members=5)
    former = certificates_of(user, "etcd-4")
    fault(user, "lose", 4)
    must(user, "member remove etcd-4 --yes")
    assert accepting(user, *former) == 0


def test_a_member_that_rejoins_keeps_its_certificates(begin):
    user = begin()
    own = certificates_of(user, "etcd-2")
    fault(user, "wipe", 2)
    must(user, "repair --yes")
    assert certificates_of(user, "etcd-2") == own and accepting(user, *own) == 3


def test_a_shared_certificate_is_listed_only_when_no_member_has_it(begin):
    user = begin(members=5)
    with user.site.editing() as document:
        document["tls"]["profile"] = "shared"
    must(user, "apply --yes")
    shared = certificates_of(user, "etcd-4")
    assert user.type("member remove etcd-4 --yes", killed_at="remove etcd-4").code == KILLED
    assert user.type("pki revoke etcd-4 --yes").error["code"] == "REF-065"
    assert accepting(user, *shared) == 4
    must(user, "apply --yes")
    must(user, "pki revoke etcd-4 --yes")
    assert accepting(user, *shared) == 0


def test_members_that_a_rebuild_gave_up_are_listed_only_by_name(begin):
    user = begin()
    former = certificates_of(user, "etcd-2")
    fault(user, "lose", 1)
    fault(user, "lose", 2)
    must(user, "recover quorum --lost etcd-1 --lost etcd-2")
    user.type(f"member replace etcd-1 {HOSTS[3]} --yes")
    must(user, f"member replace etcd-2 {HOSTS[4]} --yes")
    assert accepting(user, *former) == 3
    must(user, "pki revoke etcd-2 --yes")
    assert (accepting(user, *former), accepting(user, *certificates_of(user, "etcd-2"))) == (0, 3)


def in_use(user, name):
    if name == "operator":
        return (user.site.state / "client.crt").read_bytes()
    if name == "patroni":
        machine = user.world.machines[PATRONI_HOST]
        return machine.read(re.search(r"\bcert: (\S+)", machine.read(SETTINGS).decode())[1])
    return certificates_of(user, name)[1]


@pytest.mark.parametrize("name", ["operator", "patroni", "etcd-1"])
def test_a_certificate_in_use_is_refused_and_the_advice_replaces_it(begin, name):
    user = begin(consumers=True)
    leaked, refused = in_use(user, name), user.type(f"pki revoke {name} --yes")
    assert refused.error["code"] == "REF-065" and accepting(user, leaked) == 3
    for command in refused.error["commands"][:2]:
        assert user.type_literally((*command["argv"][1:], "--yes")).code == 0
    assert (accepting(user, leaked), accepting(user, in_use(user, name))) == (0, 3)
    must(user, "doctor")


def test_a_retired_consumer_and_a_forgotten_client_can_be_revoked(begin):
    user = begin(consumers=True)
    certificates = (in_use(user, "patroni"), issue(user))
    with user.site.editing() as document:
        del document["consumers"]
    must(user, "apply --yes")
    assert "etcdpilot pki revoke web" in must(user, "pki forget web")
    must(user, "pki revoke patroni --yes")
    must(user, "pki revoke web --yes")
    assert accepting(user, *certificates) == 0


def test_a_former_certificate_of_a_client_is_in_use_until_the_next_is_delivered(begin):
    user = begin()
    former, newest = issue(user), issue(user)
    must(user, "pki revoke web --replaced --yes", code=2)
    must(user, "pki delivered web")
    must(user, "pki revoke web --replaced --yes")
    assert (accepting(user, former), accepting(user, newest)) == (0, 3)


@pytest.mark.parametrize("way", ["restore", "import", "import elsewhere", "take-over"])
def test_no_older_copy_shortens_the_list(begin, way):
    user = begin()
    certificate, export = issue(user), user.site.home / "old.state"
    must(user, f"state export {export}")
    must(user, "pki revoke web --yes")
    if way in ("import elsewhere", "take-over"):
        lose_state(user)
    if way == "restore":
        must(user, "restore latest")
    elif way == "take-over":
        must(user, f"state take-over --decrypt-with {user.site.home}/recovery.key")
    else:
        must(user, f"state import {export}")
    if way == "import elsewhere":
        must(user, "state take-over --this-copy")
    must(user, f"member add etcd-3 {HOSTS[3]} --yes")
    must(user, "pki renew --yes")
    assert (len(members_of(user)), accepting(user, certificate)) == (4, 0)
    assert (user.site.home / "web/web.crt").read_bytes() == certificate


@only_long
def test_a_revocation_during_a_ca_rotation_covers_both_cas(begin):
    user = begin()
    old = issue(user)
    must(user, "pki rotate-ca --until issued --yes")
    new = (user.site.home / "web/web.crt").read_bytes()
    assert new != old and accepting(user, old) == accepting(user, new) == 3
    must(user, "pki revoke web --yes")
    assert accepting(user, old, new) == 0
    must(user, "pki rotate-ca --yes")
    assert accepting(user, old, new) == 0


@pytest.mark.parametrize(("content", "hosts"), [(None, 1), (b"", 3)], ids=["missing", "damaged"])
def test_repair_writes_a_list_again_and_restarts_nobody(begin, content, hosts):
    user = begin()
    certificate = issue(user)
    must(user, "pki revoke web --yes")
    before = list(user.world.processes)
    for machine, path in list_files(user)[:hosts]:
        machine.files[path] = machine.files[path]._replace(content=content)
        if content is None:
            del machine.files[path]
    assert re.search(r"[A-Z]+-\d{3}", must(user, "doctor", code=1))[0] == "TLS-023"
    must(user, "repair --yes")
    assert (accepting(user, certificate), survivors(user, before)) == (0, 3)
    must(user, "doctor")


def test_the_list_is_kept_in_a_cluster_that_was_adopted_without_its_ca_keys(begin):
    user = begin()
    certificate = issue(user)
    must(user, "pki revoke web --yes")
    lose_state(user)
    user.site.file.unlink()
    user.site.file.write_text(user.site.run(("adopt", *HOSTS[:3], "--name", "prod")).out)
    user.site.must("apply", "--yes")
    machine, path = list_files(user)[1]
    del machine.files[path]
    user.site.must("repair", "--yes")
    assert path in machine.files and accepting(user, certificate) == 0


@pytest.mark.parametrize("members", [3, 1])
def test_a_cluster_of_an_earlier_release_gets_lists_with_its_first_revocation(begin, members):
    user = begin(members=members)
    certificate = issue(user)
    as_of_earlier_release(user)
    before = list(user.world.processes)
    must(user, "plan --exit-code")
    must(user, "apply --yes")
    assert survivors(user, before) == members and not list_files(user)
    said = must(user, "pki revoke web --yes")
    assert said.count(". restart etcd-") == members and "etcdpilot pki rotate-ca" in said
    assert (accepting(user, certificate), survivors(user, before)) == (0, 0)
    must(user, "plan --exit-code")
    must(user, "doctor")


def test_a_member_that_left_before_the_first_list_can_be_revoked(begin):
    user = begin(members=5)
    as_of_earlier_release(user)
    former = certificates_of(user, "etcd-4")
    assert "etcdpilot pki revoke etcd-4" in must(user, "member remove etcd-4 --yes")
    assert accepting(user, *former) == 4
    must(user, "pki revoke etcd-4 --yes")
    assert accepting(user, *former) == 0


def test_a_certificate_without_a_recorded_serial_number_needs_a_new_ca(begin):
    user = begin()
    former, newest = issue(user), issue(user)
    issue(user, "shop")
    (user.site.home / "shop/shop.crt").unlink()
    as_of_earlier_release(user)
    refused = user.type("pki revoke shop --yes")
    assert refused.error["code"] == "REF-067" and "etcdpilot pki rotate-ca" in refused.text
    for _ in range(2):
        assert "etcdpilot pki rotate-ca" in must(user, "pki revoke web --yes", code=1)
    assert (accepting(user, former), accepting(user, newest)) == (3, 0)


def test_no_list_of_the_user_lets_revoked_certificates_in_again(begin):
    user = begin()
    issue(user)
    must(user, "pki revoke web --yes")
    with user.site.editing() as document:
        document["etcd"]["options"] = {"client-crl-file": "/etc/own.crl"}
    assert user.type("apply --yes").error["code"] == "REF-066"


@pytest.mark.parametrize("tls", ["off", "given"])
def test_a_cluster_whose_certificates_we_do_not_issue_is_refused(begin, tls):
    assert begin(tls=tls).type("pki revoke web --yes").error["code"] == "REF-066"
