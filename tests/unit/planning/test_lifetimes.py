"""Certificates that expire soon are renewed before any other change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from copy import replace
from datetime import timedelta

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.spec.host_files import FileObservation, LeafCertificate, LeafKey
from etcdpilot.model.spec.issuers import installed_issuer
from etcdpilot.model.steps.steps import RestartMember, Step, WriteFiles
from etcdpilot.planning.checks.lifetimes import expiry_refusals
from etcdpilot.rendering.certificate_files import certificate_files
from lab.support.extent import examples
from tests.support.doubles.simulated_certificates import simulated_authority, simulated_leaf
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_host import SimulatedHost
from tests.unit.clusters import cluster, member
from tests.unit.invariants import broken
from tests.unit.planning.change_cases import AFTER, BEFORE, Broken, follow, plan_of

YEAR = timedelta(days=365)
ENDS = (timedelta(days=-2), timedelta(hours=6), timedelta(days=3), timedelta(days=300))  # from now
GOALS = ((0, 1, 2), (0, 1, 2, 3), (0, 1), (0, 2, 4))


def site_of(ends: tuple[timedelta, ...], goal: tuple[int, ...], version=AFTER) -> SimulatedCluster:
    """Three voters whose certificates expire after `ends`. The cluster file has the members `goal`
    and another version."""
    everybody = [member(number) for number in range(5)]
    wanted = cluster(*[everybody[place] for place in goal], version=version)
    wanted = replace(
        wanted, former=tuple(each for place, each in enumerate(everybody) if place not in goal)
    )
    site = SimulatedCluster(wanted)
    now = site.clock.now()
    kept = tuple(simulated_authority(name) for name in ("peer-ca", "client-ca"))
    site.recorded = replace(site.recorded, formed=True, authorities=kept, has_operator=True)
    for place, one in enumerate(everybody):
        host = site.hosts[one.name] = SimulatedHost(binary=BEFORE, ran=BEFORE, enabled=True)
        if place > 2:
            continue
        site.entries.append(
            MemberEntry(0x100 + place, one.name, one.advertise_peer_urls, (), False)
        )
        host.data, host.running = 0x100 + place, True
        install_certificates(host, site, one.name, now + ends[place])
    site.elect()
    return site


def install_certificates(host: SimulatedHost, site: SimulatedCluster, name: str, end) -> None:
    for file in certificate_files(site.wanted, site.wanted.machine(name)):
        if isinstance(file.content, LeafCertificate):
            signer = site.recorded.authority(file.content.spec.authority)
            assert signer is not None
            host.certificates[file.path] = simulated_leaf(
                file.content.spec, signer, end - YEAR, end
            )
        if isinstance(file.content, LeafCertificate | LeafKey):
            host.files[file.path] = FileObservation(file.path, file.mode, file.owner, 1, "digest")


def apply_several_times(site: SimulatedCluster) -> None:
    def watch(step: Step) -> None:
        if why := broken(site, step, 3):
            raise Broken(f"{why}, by the step: {step}")

    site.watchers.append(watch)
    for _ in range(4):
        agreed = plan_of(site)
        if agreed.refusals:
            assert has_expiring_former_voter(site) and {
                each.invariant for each in agreed.refusals
            } == {"I12"}
            return
        if agreed.changes_nothing:
            break
        asyncio.run(follow(agreed, site))
    assert plan_of(site).changes_nothing
    worn = [facts for name in site.wanted.names for facts in site.hosts[name].certificates.values()]
    assert worn and all(facts.not_after > site.clock.now() + timedelta(days=100) for facts in worn)


def has_expiring_former_voter(site: SimulatedCluster) -> bool:
    """Whether a certificate expires soon on a voter that is no longer in the cluster file. It is
    not renewed, so no new member can join while that voter remains."""
    soon = site.clock.now() + timedelta(hours=24)
    left = [name for name in ("etcd-0", "etcd-1", "etcd-2") if name not in site.wanted.names]
    return any(
        facts.not_after < soon for name in left for facts in site.hosts[name].certificates.values()
    )


WORLDS = st.builds(site_of, st.tuples(*[st.sampled_from(ENDS)] * 3), st.sampled_from(GOALS))
SETTINGS = settings(
    max_examples=examples(60), deadline=None, suppress_health_check=list(HealthCheck)
)


@SETTINGS
@given(WORLDS)
def test_expiring_certificates_are_renewed_before_any_change_needs_them(
    site: SimulatedCluster,
):
    apply_several_times(site)


def test_the_renewal_is_the_first_step_of_the_plan():
    plan = plan_of(site_of((ENDS[1], ENDS[3], ENDS[0]), (0, 1, 2)))
    first = plan.steps[0].step
    assert isinstance(first, WriteFiles) and first.members == ("etcd-0", "etcd-2")


def test_expiring_certificates_are_renewed_first_also_if_they_get_new_names():
    site = site_of((ENDS[1],) * 3, (0, 1, 2))
    site.wanted = replace(site.wanted, tls=replace(site.wanted.tls, extra_names=("etcd.example",)))
    plan = plan_of(site)
    assert not plan.refusals
    first = plan.steps[0].step
    assert isinstance(first, WriteFiles) and first.members == ("etcd-0", "etcd-1", "etcd-2")


def test_pki_renew_is_not_suggested_for_certificates_of_somebody_else():
    inputs = site_of((ENDS[1],) * 3, (0, 1, 2)).inputs()
    wanted = replace(inputs.wanted, tls=replace(inputs.wanted.tls, issuer=installed_issuer()))
    steps = (RestartMember("etcd-0", "it was requested"),)
    (refusal,) = expiry_refusals(replace(inputs, wanted=wanted), steps)
    assert "etcdpilot apply" in str(refusal.remedy) and "pki renew" not in str(refusal.remedy)


MUTANT: tuple[str, Callable[..., object]] = (
    "etcdpilot.planning.converge.existing_cluster.renewals_first",
    lambda changes, observed: ({}, changes),
)
WITHOUT_EXPIRY_CHECK: tuple[str, Callable[..., object]] = (
    "etcdpilot.planning.checks.lifetimes.ending_certificates",
    lambda *_: (),
)


def test_a_plan_without_the_needed_renewal_is_refused(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(*MUTANT)
    for goal in GOALS[:3]:
        refusals = plan_of(site_of((ENDS[1], ENDS[1], ENDS[1]), goal)).refusals
        assert "I12" in {each.invariant for each in refusals}


def test_a_planner_that_ignores_expiring_certificates_is_detected(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(*MUTANT)
    monkeypatch.setattr(*WITHOUT_EXPIRY_CHECK)

    @settings(SETTINGS, max_examples=60, database=None, phases=[Phase.generate])
    @given(WORLDS)
    def lived(site: SimulatedCluster) -> None:
        apply_several_times(site)

    with pytest.raises((Broken, ExceptionGroup)):
        lived()
