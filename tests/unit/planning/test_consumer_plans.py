"""When a plan updates the programs that use the cluster, and when one of them stops a CA
rotation."""

from __future__ import annotations

from copy import replace
from datetime import timedelta

from etcdpilot.clusterfile.load import load
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.steps.consumer_steps import PauseFailover, ResumeFailover, UpdateConsumer
from etcdpilot.model.steps.member_steps import PromoteLearner, RemoveMember
from etcdpilot.model.steps.steps import RestartMember, StopAndDisable
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.commands.restart_plans import restart_plan, stop_plan
from etcdpilot.planning.commands.rotation_plan import due_renewals_plan
from etcdpilot.planning.commands.up_plan import start_plan
from etcdpilot.planning.converge.consumer_changes import (
    settings_change,
    unreachable_consumers,
    updates_due,
)
from etcdpilot.planning.converge.consumer_needs import settings_now
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.rendering.consumer_files import access_of, default_paths
from tests.support.doubles.clock import EPOCH
from tests.support.doubles.simulated_certificates import simulated_authority, simulated_leaf
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.unit.clusters import cluster
from tests.unit.planning.consumer_inputs import PATRONI, SECOND, plain, planned, settings


def places(found: Plan, kind: type) -> list[int]:
    return [place for place, each in enumerate(found.steps) if isinstance(each.step, kind)]


def test_programs_get_new_endpoints_once_the_new_member_votes():
    found = planned(plain(0, 1, 2), plain(0, 1, 2, 3))
    updates = places(found, UpdateConsumer)
    assert len(updates) == 2 and updates[0] > places(found, PromoteLearner)[-1]


def test_programs_get_new_endpoints_before_the_last_old_member_is_removed():
    found = planned(plain(0, 1, 2), plain(3, 4, 5))
    updates, removals = places(found, UpdateConsumer), places(found, RemoveMember)
    assert places(found, PromoteLearner)[-1] < updates[0] < updates[1] < removals[-1]


def test_programs_get_new_urls_while_members_still_answer_at_the_old_ones():
    """The programs are updated after the second of three members has changed its scheme. So their
    URLs always reach at least one member."""
    encrypted = cluster(consumers=(PATRONI, SECOND))
    for before, after in ((plain(0, 1, 2), encrypted), (encrypted, plain(0, 1, 2))):
        found = planned(before, replace(after, before=before.members))
        changes = [
            place
            for place in places(found, RestartMember)
            if "it changes to http" in str(found.steps[place].step)
        ]
        updates = places(found, UpdateConsumer)
        assert len(changes) == 3 and len(updates) == 2
        assert changes[1] < updates[0] < updates[1] < changes[2]


def test_an_unchanged_cluster_does_not_update_programs():
    assert not places(planned(plain(0, 1, 2), plain(0, 1, 2)), UpdateConsumer)


def test_an_unreachable_program_stops_a_ca_rotation_but_no_other_change():
    away = Unknown("The host does not answer.", "")
    found = planned(plain(0, 1, 2), plain(0, 1, 2, 3), second=away)
    assert not found.refusals and len(places(found, UpdateConsumer)) == 1
    assert any(
        "patroni on 10.0.2.2 keeps its present settings" in str(each) for each in found.warnings
    )
    simulated = SimulatedCluster(plain(0, 1, 2))
    observed = replace(simulated.observation(), consumers=((SECOND.title, away),))
    refusals = list(unreachable_consumers(replace(simulated.inputs(), observed=observed)))
    assert len(refusals) == 1 and SECOND.title in refusals[0].what


def test_a_program_that_has_not_reloaded_its_files_is_updated_again():
    wanted = plain(0, 1, 2)
    waiting = FileObservation(PATRONI.waiting, 0o644, "root", 1, "")
    observed = settings(wanted)
    observed = replace(observed, files=(*observed.files, waiting))
    inputs = SimulatedCluster(wanted).inputs()
    consumers = ((PATRONI.title, Known(observed)),)
    inputs = replace(inputs, observed=replace(inputs.observed, consumers=consumers))
    (step,) = updates_due(inputs)
    assert step.reloads and not step.files and "has not read" in step.because


def test_each_host_of_a_program_is_one_consumer():
    text = """
name: prod
etcd: {version: 3.5.37}
members: [{name: a, host: 10.0.0.1}]
consumers:
  - {program: patroni, hosts: [10.0.2.1, 10.0.2.2], ssh: {user: admin}}
  - {program: other, name: billing, unit: billing, file: /etc/billing.env, template: billing.tmpl}
"""
    found = load(text, folder="/here").spec.consumers
    assert [each.title for each in found] == [
        "patroni on 10.0.2.1",
        "patroni on 10.0.2.2",
        "billing",
    ]
    assert found[0].file == "/etc/patroni/config.yml" and found[0].ssh.user == "admin"
    assert found[2].template == "/here/billing.tmpl"


def paths_for(ca: str, key: str, owner: str, mode: int, *, ca_is_ours: bool = True) -> list[str]:
    """Where `apply` writes the certificates and the key for Patroni if its settings name `ca` and
    `key`."""
    wanted = cluster(consumers=(PATRONI,))
    authority = simulated_authority(client_authority(wanted))
    spec = CertificateSpec.of_client("patroni")
    own = simulated_leaf(spec, authority, EPOCH, EPOCH + timedelta(days=90))
    text = f"etcd3: {{hosts: [a:1], protocol: https, cacert: {ca}, cert: /pg/own.crt, key: {key}}}"
    files = (
        FileObservation(PATRONI.file, mode, owner, len(text), "", text),
        FileObservation(ca, 0o644, "root", 1, ""),
        FileObservation("/pg/own.crt", 0o644, "postgres", 1, ""),
        FileObservation(key, 0o600, "postgres" if key.startswith("/pg/") else "root", 1, ""),
    )
    facts = ((ca, authority.facts),) if ca_is_ours else ()
    observed = ConsumerObservation(files, (*facts, ("/pg/own.crt", own)))
    recorded = replace(SimulatedCluster(wanted).recorded, authorities=(authority,))
    return list(access_of(PATRONI, observed, wanted, recorded).paths)


def test_files_named_in_settings_that_others_can_edit_are_not_overwritten():
    """Otherwise the owner of the settings could name /etc/shadow as the key, and etcdpilot would
    overwrite it."""
    own, usual = ["/pg/ca.crt", "/pg/own.crt", "/pg/own.key"], list(default_paths(PATRONI))
    assert paths_for(own[0], own[2], "postgres", 0o600) == own
    assert paths_for(own[0], "/etc/shadow", "postgres", 0o600) == usual
    assert paths_for("/etc/hosts", own[2], "postgres", 0o600, ca_is_ours=False) == usual
    # Settings that only root can change may name any file.
    assert paths_for(own[0], "/etc/keys/own.key", "root", 0o640)[2] == "/etc/keys/own.key"
    assert paths_for(own[0], "/etc/keys/own.key", "root", 0o660) == usual


def running(*consumers: ConsumerSpec) -> SimulatedCluster:
    simulated = SimulatedCluster(cluster(consumers=consumers))
    for each in simulated.plan().steps:
        simulated.do(each.step)
    simulated.recorded = replace(simulated.recorded, formed=True)
    return simulated


def test_automatic_maintenance_renews_the_certificate_of_a_program_but_not_its_settings():
    inputs = running(PATRONI).inputs()
    ca, certificate, key = default_paths(PATRONI)
    spec = CertificateSpec.of_client("", organisation=(("O", "patroni"),))
    signer = simulated_authority(client_authority(inputs.wanted))

    def due(left: timedelta) -> Plan:
        leaf = simulated_leaf(spec, signer, EPOCH - timedelta(days=90), inputs.now + left)
        files = tuple(FileObservation(path, 0o600, "", 1, "") for path in (ca, certificate, key))
        observed = Known(ConsumerObservation(files, ((certificate, leaf),)))
        consumers = ((PATRONI.title, observed),)
        return due_renewals_plan(
            replace(inputs, observed=replace(inputs.observed, consumers=consumers))
        )

    assert not due(timedelta(days=300)).steps
    (step,) = (each.step for each in due(timedelta(hours=20)).steps)
    assert isinstance(step, UpdateConsumer) and not step.urls
    assert [file.path for file in step.files] == [certificate, key]


def test_patroni_has_no_automatic_failover_while_members_restart():
    paused = replace(PATRONI, pauses=True)
    steps = [
        each.step
        for each in restart_plan(running(paused, replace(SECOND, pauses=True)).inputs()).steps
    ]
    assert steps[0] == PauseFailover(("patroni",)) and steps[-1] == ResumeFailover(("patroni",))
    assert len(places(restart_plan(running(PATRONI).inputs()), PauseFailover)) == 0


def test_an_interrupted_command_is_followed_by_the_resumption_of_the_failover():
    inputs = running(replace(PATRONI, pauses=True)).inputs()
    assert not plan(inputs).steps
    (left,) = plan(replace(inputs, recorded=replace(inputs.recorded, paused=("patroni",)))).steps
    assert left.step == ResumeFailover(("patroni",))


def test_the_failover_is_resumed_when_a_stopped_cluster_starts_again():
    simulated = running(replace(PATRONI, pauses=True))
    stopping = stop_plan(simulated.inputs(), because="it was requested").steps
    assert [type(each.step) for each in stopping] == [PauseFailover, StopAndDisable]
    for each in stopping:
        simulated.do(each.step)
    simulated.recorded = replace(simulated.recorded, paused=("patroni",))
    assert start_plan(simulated.inputs()).steps[-1].step == ResumeFailover(("patroni",))


def test_the_diff_of_a_settings_file_names_what_changes_and_shows_no_password():
    observed = replace(settings(plain(0)), password="sesame")
    present = settings_now(PATRONI, observed)
    change = settings_change(PATRONI, observed, replace(present, user="db", password="sesame"))
    assert change.what.startswith("user and password")
    added = [line for line in change.diff.splitlines()[2:] if line[0] in "+-"]
    assert added == ["+user: db", "+password: (new, not shown)"]
