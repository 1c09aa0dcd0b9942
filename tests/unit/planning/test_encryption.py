"""Changing from http to https and back. At no step does a member that requires https have a peer
without certificates."""

from __future__ import annotations

from copy import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.spec.cluster_spec import MemberSpec, TlsMode
from etcdpilot.model.spec.host_files import Text
from etcdpilot.model.steps.certificate_steps import CreateAuthorities, IssueOperatorCertificate
from etcdpilot.model.steps.member_steps import RemoveMember, UpdateMember
from etcdpilot.model.steps.steps import RestartMember, Step, WriteFiles
from etcdpilot.planning.commands.apply import plan as apply_plan
from etcdpilot.planning.converge.encryption import (
    PeerScheme,
    peer_schemes,
    tls_migration_refusals,
    transitional_spec,
)
from etcdpilot.rendering.options import member_options
from etcdpilot.rendering.process_options import environment_options
from etcdpilot.workflows.context.machines import note_machines
from etcdpilot.workflows.pki.certificate_commands import has_run_without_tls
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.states import writing
from tests.unit.clusters import PATHS, cluster
from tests.unit.clusters import member as a_member
from tests.unit.planning.change_cases import Case, built, plan_of
from tests.unit.planning.upgrade_runs import settle


def three(towards: TlsMode) -> SimulatedCluster:
    """Three running voters. `towards` is the TLS mode in their cluster file, but they still run
    with the other mode."""
    site = built(
        Case(("voting",) * 3 + ("absent",) * 2, (0, 1, 2), frozenset(), site_version(), (), False)
    )
    plain = site.wanted
    secret = replace(cluster(*map(encrypted, plain.members), version=plain.version), former=())
    now, then = (plain, secret) if towards is TlsMode.MUTUAL else (secret, plain)
    site.wanted = now
    for member in now.members:
        options = member_options(now, member, initial(now))
        site.hosts[member.name].environment = tuple(
            ("ETCD_" + name.upper().replace("-", "_"), value) for name, value in options.items()
        )
        site.update_entry(member.name, partial(replace, peer_urls=member.advertise_peer_urls))
    site.wanted = then
    return site


def site_version():
    from tests.unit.planning.change_cases import BEFORE

    return BEFORE


def initial(wanted):
    from etcdpilot.rendering.options import InitialCluster

    return InitialCluster(
        "existing", "t0k3n", tuple((each.name, each.advertise_peer_urls) for each in wanted.members)
    )


def encrypted(member):
    return replace(
        member,
        **{
            key: tuple(url.replace("http:", "https:") for url in getattr(member, key))
            for key in (
                "listen_peer_urls",
                "advertise_peer_urls",
                "listen_client_urls",
                "advertise_client_urls",
            )
        },
    )


def schemes_after_each_step(site: SimulatedCluster, steps: list[Step]):
    """Each step, with the scheme that each member uses for its peers after it. A restarted member
    uses the files that were written before its restart."""
    found = peer_schemes(site.inputs())
    waiting: dict[str, PeerScheme] = {}
    for step in steps:
        match step:
            case WriteFiles(files):
                for name, each in files:
                    for file in each:
                        if file.path.endswith(".env") and isinstance(file.content, Text):
                            waiting[name] = how(file.content.text)
            case RestartMember(name):
                found = found | {name: waiting[name]}
        yield step, found


def how(env_file: str) -> PeerScheme:
    lines = (line.partition("=") for line in env_file.splitlines() if line.startswith("ETCD_"))
    options = environment_options({name: value.strip('"') for name, _, value in lines})
    if options["listen-peer-urls"].startswith("https:"):
        return PeerScheme.HTTPS
    return PeerScheme.HTTP_WITH_CERTIFICATES if "peer-cert-file" in options else PeerScheme.HTTP


@pytest.mark.parametrize("towards", TlsMode)
def test_a_member_that_requires_https_never_has_a_peer_without_certificates(towards: TlsMode):
    site = three(towards)
    plan = plan_of(site)
    assert not plan.refusals
    steps = [each.step for each in plan.steps]
    for step, found in schemes_after_each_step(site, steps):
        assert not {PeerScheme.HTTP, PeerScheme.HTTPS} <= set(found.values()), (str(step), found)
    assert set(found.values()) == {
        PeerScheme.HTTPS if towards is TlsMode.MUTUAL else PeerScheme.HTTP
    }
    assert [type(step) for step in steps].count(RestartMember) == 6
    assert [type(step) for step in steps].count(UpdateMember) == 3, (
        "the URL of each member is updated once"
    )
    assert any("changes from http" in str(warning) for warning in plan.warnings)


def test_the_cas_are_created_first_and_certificates_are_written_once():
    steps = [each.step for each in plan_of(three(TlsMode.MUTUAL)).steps]
    assert isinstance(steps[0], CreateAuthorities)
    written = [
        (name, file.path)
        for step in steps
        if isinstance(step, WriteFiles)
        for name, files in step.files
        for file in files
        if file.path.endswith((".crt", ".key"))
    ]
    assert len(written) == len(set(written)) == 18


def test_returning_to_http_changes_no_certificate():
    steps = [each.step for each in plan_of(three(TlsMode.OFF)).steps]
    paths = {
        file.path
        for step in steps
        if isinstance(step, WriteFiles)
        for _, files in step.files
        for file in files
    }
    assert not any(path.endswith((".crt", ".key")) for path in paths)


def test_a_change_to_https_is_refused_while_a_voter_is_unreachable():
    site = three(TlsMode.MUTUAL)
    site.hosts["etcd-1"].reachable = False
    refusals = plan_of(site).refusals
    assert [each.invariant for each in refusals] == [
        "I4"
    ] and "etcd-1 cannot be reached" in refusals[0].what


def test_a_change_to_https_is_refused_while_the_host_of_a_voter_is_unreachable():
    inputs = three(TlsMode.MUTUAL).inputs()
    hosts = dict(inputs.observed.hosts) | {"etcd-1": Unknown("There is no route to the host.")}
    observed = replace(inputs.observed, hosts=tuple(hosts.items()))
    (refusal,) = apply_plan(replace(inputs, observed=observed)).refusals
    assert "etcd-1 cannot be reached" in refusal.what


def test_a_stopped_voter_is_started_before_the_change_to_https():
    site = three(TlsMode.MUTUAL)
    site.hosts["etcd-1"].running = False
    steps = [str(each.step) for each in plan_of(site).steps]
    assert steps[1] == "start etcd-1" and not steps[0].startswith("write")


@pytest.mark.parametrize("towards", TlsMode)
def test_a_change_to_https_or_http_is_refused_while_data_moves_to_another_directory(
    towards: TlsMode,
):
    """With one or two members, the second change would have left all of them stopped."""
    site = three(towards)
    moved = replace(PATHS, data="/srv/etcd")
    for name in site.wanted.names:
        site.hosts[name].data_path = PATHS.data
    members = tuple(replace(each, paths=moved) for each in site.wanted.members)
    site.wanted = replace(site.wanted, members=members)
    assert "while data moves" in plan_of(site).refusals[0].what


def test_during_the_change_members_have_certificates_and_use_http():
    middle = transitional_spec(three(TlsMode.MUTUAL).wanted)
    assert middle.encrypted
    assert all(url.startswith("http:") for url in middle.client_urls)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_new_authorities_are_made_for_a_client_only_if_the_cluster_has_run_without_tls(
    tmp_path: Path, scheme: str
) -> None:
    """The state directory of a cluster with TLS looks the same if its CA keys are missing."""
    state = writing(tmp_path)
    state.store.make()
    applied = replace(a_member(0), advertise_peer_urls=(f"{scheme}://10.0.0.1:2380",))
    note_machines(cluster(applied), state, ())
    assert has_run_without_tls(cluster(applied), state) is (scheme == "http")


def stopped_with_new_urls(site: SimulatedCluster, *moved: str) -> SimulatedCluster:
    """All members are down, and the file has new peer URLs. `moved`: members with another host."""
    for host in site.hosts.values():
        host.running = False
    before = tuple(
        replace(each, advertise_peer_urls=(f"http://{each.host}:2390",), host=f"old {each.host}")
        if each.name in moved
        else replace(each, advertise_peer_urls=(f"http://{each.host}:2390",))
        for each in site.wanted.members
    )
    site.wanted = replace(site.wanted, before=before)
    return site


def test_a_stopped_cluster_starts_before_its_peer_urls_change():
    plan = plan_of(stopped_with_new_urls(three(TlsMode.MUTUAL)))
    assert str(plan.steps[-1].step) == "start etcd-0, etcd-1 and etcd-2" and plan.continues


def with_new_addresses(member: MemberSpec) -> MemberSpec:
    names = (
        "listen_peer_urls",
        "advertise_peer_urls",
        "listen_client_urls",
        "advertise_client_urls",
    )
    urls: dict[str, Any] = {
        name: tuple(url.replace("10.0.0.", "10.9.9.") for url in getattr(member, name))
        for name in names
    }
    return replace(member, **urls)


def test_a_stopped_cluster_starts_with_certificates_for_its_old_addresses():
    """Its peers would reject certificates for the new ones, and it could never change."""
    site = SimulatedCluster(cluster(), records=True)
    settle(site)
    for host in site.hosts.values():
        host.running = False
    old = site.wanted.members
    site.wanted = replace(site.wanted, members=tuple(map(with_new_addresses, old)), before=old)
    plan = site.plan()
    assert plan.continues and [str(each.step) for each in plan.steps] == [
        "start etcd-0, etcd-1 and etcd-2"
    ]
    site.recorded = replace(site.recorded, has_operator=False)
    first = site.plan().steps[0].step
    assert isinstance(first, IssueOperatorCertificate), "without it, no member seems to answer"


def test_members_whose_hosts_have_new_addresses_do_not_start_at_the_old_ones():
    names = ("etcd-0", "etcd-1", "etcd-2")
    assert not plan_of(stopped_with_new_urls(three(TlsMode.MUTUAL), *names)).continues


def test_several_new_members_are_added_after_the_change_to_https():
    site = three(TlsMode.MUTUAL)
    site.wanted = replace(site.wanted, members=(*site.wanted.members, a_member(3), a_member(4)))
    (refusal,) = tls_migration_refusals(site.inputs())
    assert "Take them out of the cluster file" in str(refusal.remedy)


def test_a_member_that_is_lost_during_the_change_to_https_can_be_removed_but_not_replaced():
    site = three(TlsMode.MUTUAL)
    site.hosts["etcd-1"].reachable = site.hosts["etcd-1"].running = False
    whole, gone = site.wanted, site.wanted.member("etcd-1")
    (refusal,) = plan_of(site).refusals
    assert "etcdpilot member remove etcd-1" in str(refusal.remedy)
    new = replace(gone, retire=dict(site.recorded.member_ids)["etcd-1"])
    members = tuple(new if each == gone else each for each in whole.members)
    site.wanted = replace(whole, members=members)
    assert "while etcd-1 joins" in plan_of(site).refusals[0].what
    members = tuple(each for each in whole.members if each != gone)
    site.wanted = replace(whole, members=members, former=(gone,))
    plan = plan_of(site)
    assert not plan.refusals and any(isinstance(each.step, RemoveMember) for each in plan.steps)
