"""In situations of public reports in which members run, the first finding names the cause. Doing
what it says, step by step, repairs the cluster and keeps its data."""

from __future__ import annotations

import shutil
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from lab.generators.field_reports.cluster import PROOF, until
from lab.generators.field_reports.command import USUAL_LINE
from lab.generators.field_reports.measuring import SITUATIONS, User, recreated, runnable
from lab.support.extent import LONG, only_long
from lab.support.local.raw_etcd import found_binaries

pytestmark = [pytest.mark.local, pytest.mark.timeout(400)]

Finding = dict[str, Any]
Cure = Callable[[User, Finding], Awaitable[None]]


async def succeeds(user: User, argv: list[str]) -> str:
    ended = await user.agrees_to(argv[1:])
    assert ended.code == 0, ended.out + ended.err
    return ended.out


async def back_to_http_then_one_at_a_time(user: User, finding: Finding) -> None:
    members, updates = user.cluster.members, runnable(finding)
    too_early = await user.agrees_to(updates[0][1:])
    assert too_early.code == 3 and "quorum" in too_early.err, too_early
    for member in members:
        member.kill()
        member.options["listen-peer-urls"] = member.peer_url.replace("https:", "http:")
    await user.cluster.start()
    for member, update in zip(members, updates, strict=True):
        await succeeds(user, update)
        member.kill()
        member.options["listen-peer-urls"] = member.peer_url
        await user.cluster.start(member)


async def with_the_ca_of_the_others(user: User, finding: Finding) -> None:
    last = user.cluster.members[-1]
    assert user.cluster.pki is not None and finding["where"] == last.name
    last.kill()
    last.use_tls(user.cluster.pki)
    await user.cluster.start(last)


async def with_all_addresses_and_no_restart(user: User, _: Finding) -> None:
    assert user.cluster.pki is not None
    addresses = (each.address for each in user.cluster.members)
    user.cluster.pki.write("renewed", "127.0.0.1", *addresses)


async def stop_and_replace(user: User, finding: Finding) -> None:
    last, (replace,) = user.cluster.members[-1], runnable(finding)
    await last.stop()
    assert "--initial-cluster-state=existing" in await succeeds(user, replace)
    shutil.rmtree(last.data)
    last.options["initial-cluster-state"] = "existing"
    last.start()
    await user.cluster.insist("get", PROOF, "--consistency=s", at=last)
    await succeeds(user, replace)
    assert (await user.cluster.etcdctl("get", "/registry/pods/0", at=last)).out


async def with_a_higher_limit(user: User, finding: Finding) -> None:
    first = user.cluster.members[0]
    assert "them from 127.0.0.1" in finding["what"]
    first.kill()
    first.prefix = ()
    await user.cluster.start(first)


async def without_the_history(user: User, finding: Finding) -> None:
    """The first command allows writes again, and asks whether the history may go."""
    (recover,) = runnable(finding)
    asked = await user.agrees_to(recover[1:])
    assert "--keep-history 0" in asked.err
    await succeeds(user, [*recover, "--keep-history", "0"])


CURES: dict[str, Cure] = {
    "https-without-member-update": back_to_http_then_one_at_a_time,
    "member-skipped-writes": stop_and_replace,
    "member-has-another-ca": with_the_ca_of_the_others,
    "peer-certificates-lack-the-address": with_all_addresses_and_no_restart,
    "leaked-connections": with_a_higher_limit,
    "history-fills-the-quota": without_the_history,
}
FEW = ("member-has-another-ca", "leaked-connections")
# Nothing that a test could do for them: open a firewall, correct a client, choose a cluster.
ONLY_NAMED = ("peer-ports-blocked", "role-lacks-a-prefix", "data-of-an-earlier-cluster")


async def cause_of(name: str, user: User) -> list[Finding]:
    """Members notice a lost connection only after some time."""
    findings: list[Finding] = []

    async def is_named_first() -> bool:
        findings[:] = await user.asks_doctor()
        return bool(findings) and SITUATIONS[name].cause.is_named_by(findings[0])

    await until(f"the first finding names the cause of {name}", is_named_first)
    return findings


def usual_release() -> Any:
    releases = found_binaries()
    return next((each for each in reversed(releases) if each.line == USUAL_LINE), releases[-1])


@only_long
@pytest.mark.parametrize("name", CURES if LONG else FEW)
async def test_the_advice_repairs_the_cluster(name: str) -> None:
    async with recreated(SITUATIONS[name], usual_release()) as user:
        await CURES[name](user, (await cause_of(name, user))[0])

        async def has_no_error() -> bool:
            return all(each["severity"] in ("warning", "info") for each in await user.asks_doctor())

        await until("doctor finds no error", has_no_error)
        for member in user.cluster.members:
            assert PROOF in (await user.cluster.etcdctl("get", PROOF, at=member)).out


@pytest.mark.parametrize("name", ONLY_NAMED if LONG else ONLY_NAMED[-1:])
async def test_the_cause_is_named_and_no_member_is_taken_for_a_forwarded_port(name: str) -> None:
    async with recreated(SITUATIONS[name], usual_release()) as user:
        assert "CLU-030" not in {each["rule"] for each in await cause_of(name, user)}
