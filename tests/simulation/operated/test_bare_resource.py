"""The smallest resource, which has no backups, meets disasters. Its owner types what it prints."""

import base64

import pytest

from lab.generators.simulate import advice, in_pods
from lab.generators.simulate.operated.installation import KEY, owner_of
from lab.generators.simulate.operated.sequences import happen
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import Variant
from lab.generators.simulate.world.tls import problem_with

RESOURCE = ("-f", f"etcdcluster/{KEY}")


@pytest.fixture
def owner(site):
    return owner_of(site, Variant(in_pods=True), is_bare=True)


def run(owner, words, *, code=0, killed_at=0):
    owner.world.promises.may_stop = words[:2] == ("pki", "rescue") or "--backup" in words
    result = owner.site.run(words, killed_at)
    assert code is None or result.code == code, result.text
    owner.check_promises()
    return result


def commands_of_next_step(owner):
    """Return them by their first two words."""
    owner.round(after=60)
    return {" ".join(each[:2]): each for each in advice.suggestions(owner.status["nextStep"])}


def lose_state(owner):
    run(owner, ("kv", "put", "/before", "the loss", *RESOURCE))
    in_pods.lose_state(owner)
    return commands_of_next_step(owner)


def require_same_cluster(owner, cluster_id):
    owner.round(after=60)
    assert (owner.status["phase"], owner.status["clusterID"]) == ("Healthy", cluster_id)
    assert "the loss" in run(owner, ("kv", "get", "/before", *RESOURCE)).text
    run(owner, ("doctor", *RESOURCE))


def test_having_no_backup_is_a_warning_that_its_command_accepts(owner):
    (warning,) = owner.status["warnings"]
    assert warning.startswith("spec.backup — No backups") and "prod-state" in warning
    owner.follow(warning)
    owner.round()
    assert (owner.status["warningCount"], owner.status["phase"]) == (0, "Healthy")
    assert owner.status["acceptedWarnings"] == ["spec.backup"]


@pytest.mark.quick
def test_the_printed_commands_end_the_loss_of_the_state(owner):
    cluster_id, commands = owner.status["clusterID"], lose_state(owner)
    assert owner.status["phase"] == "StateLost"
    assert list(commands) == ["backup save", "state import", "pki rescue"]
    assert "verified" in run(owner, commands["backup save"]).text
    assert "✗" not in run(owner, commands["pki rescue"]).text
    require_same_cluster(owner, cluster_id)


@pytest.mark.parametrize("command", ["status", "doctor", "repair", "apply"])
def test_each_command_gives_the_advice_of_the_status_and_no_false_error(owner, command):
    expected = list(lose_state(owner).values())
    result = run(owner, (command, *RESOURCE), code=3 if command == "apply" else 1)
    printed = advice.suggestions(result.text, complete=True)
    assert [each for each in printed if each[0] not in ("doctor", "explain")] == expected
    assert "TLS-010" not in result.text and "No member answers" not in result.text
    assert owner.world.kubernetes.objects.get("Secret", "prod-state") is None


def test_a_consumer_gets_a_certificate_of_the_new_ca(owner):
    owner.edit({"consumers": [{"program": "other", "name": "billing"}]})
    owner.round()
    run(owner, lose_state(owner)["pki rescue"])
    data = owner.world.kubernetes.objects.get("Secret", "prod-client-billing")["data"]
    trusted, certificate = owner.world.leader.party().trusted, base64.b64decode(data["tls.crt"])
    assert problem_with(certificate, trusted, owner.world.now) is None


@pytest.mark.parametrize("killed_at", ["stop ", "write the", "start ", "archive"])
def test_the_next_step_finishes_an_interrupted_rescue(owner, killed_at):
    cluster_id, rescue = owner.status["clusterID"], lose_state(owner)["pki rescue"]
    run(owner, rescue, code=KILLED, killed_at=killed_at)
    owner.round(after=60)
    if owner.status["phase"] != "Healthy":
        run(owner, commands_of_next_step(owner)["pki rescue"])
    require_same_cluster(owner, cluster_id)


def test_the_same_command_finishes_a_rescue_that_has_only_created_the_cas(owner):
    cluster_id, rescue = owner.status["clusterID"], lose_state(owner)["pki rescue"]
    run(owner, rescue, code=KILLED, killed_at="create a new")
    owner.world.pass_time(60)  # in which its lock expires
    run(owner, rescue)
    require_same_cluster(owner, cluster_id)


def test_without_tls_the_state_comes_from_the_members_and_none_restarts(site):
    owner = owner_of(site, Variant(in_pods=True, tls="off"), is_bare=True)
    cluster_id, processes = owner.status["clusterID"], list(owner.world.processes)
    run(owner, lose_state(owner)["state take-over"])
    require_same_cluster(owner, cluster_id)
    assert list(owner.world.processes) == processes


def test_the_snapshot_before_the_end_of_a_deleted_claim_needs_no_store(owner):
    kubernetes = owner.world.kubernetes
    claim = in_pods.claim_of(kubernetes, "etcd-0")
    kubernetes.delete(kubernetes.objects.get("PersistentVolumeClaim", claim))
    first = next(iter(commands_of_next_step(owner).values()))
    assert "invalid/backup=" not in owner.status["nextStep"]
    assert "verified" in run(owner, first).text


def test_after_the_loss_of_all_data_no_restore_from_a_store_is_advised(owner):
    run(owner, ("backup", "save", "FILE", *RESOURCE))
    for member in range(3):
        happen(owner, "delete claim", member)
    owner.round(after=60)
    (restore,) = commands_of_next_step(owner).values()
    assert restore[0] == "repair" and restore[-2:] == ("--backup", "FILE")
    assert "request=restore" not in str(owner.status)
    owner.world.promises.begin_recovery({})
    run(owner, (*restore, "--yes"))
    owner.round(after=60)
    assert owner.status["phase"] == "Healthy"
