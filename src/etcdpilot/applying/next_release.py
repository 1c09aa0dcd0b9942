"""What must be true before the members change to the next minor release. Source: etcd's upgrade
guides."""

import asyncio
import secrets
from typing import TYPE_CHECKING

from etcdpilot.applying.cluster_versions import cluster_version
from etcdpilot.applying.health import PREFIX, write_proof
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.releases import LAST_OF_OLD
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Directory
from etcdpilot.observing.clock import until
from etcdpilot.observing.members.etcd_users import ask_whether_enabled
from etcdpilot.observing.members.member_status import ask

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext
    from etcdpilot.model.steps.release_steps import CheckOldRelease

PATIENCE = 60.0
ONE_CHECK_SECONDS = 6.0  # the leader checks the releases of all members every five seconds
# Earlier leaders of 3.2 revoke expired leases without a user. With authentication, members of 3.3
# refuse that, and keep keys that the others have deleted (etcd issue 11689).
SAFE_WITH_AUTH = Version(3, 2, 31)


async def check_old_release(step: CheckOldRelease, context: StepContext) -> None:
    """etcd 3.2 and later can panic on a database that has never had a v3 write (etcd issue 9480).
    So one key is written and deleted."""
    await require_safe_leases(step, context.wanted, context.connection)
    statuses = (await ask(context.connection)).statuses
    if all(each.value.revision > 1 for _, each in statuses if isinstance(each, Known)):
        return
    written = await write_proof(context.connection, PREFIX + secrets.token_hex(8))
    if not written.holds:
        raise ClusterFailed(
            "The cluster has no v3 data, which the next release needs, and a first write failed.",
            remedy=Remedy(written.why, "Fix this, then run the same command again."),
        )


async def require_safe_leases(
    step: CheckOldRelease, wanted: ClusterSpec, connection: ClusterConnection
) -> None:
    release = Version.parse(step.release)
    if release.line != SAFE_WITH_AUTH.line or release >= SAFE_WITH_AUTH:
        return
    enabled = await ask_whether_enabled(connection)
    if enabled is False:
        return
    directory = "--etcd-dir DIR" if isinstance(wanted.source, Directory) else ""
    raise ClusterFailed(
        f"etcd {release} cannot be upgraded to 3.3 while authentication "
        f"{'is' if enabled else 'may be'} enabled.",
        why=f"When a lease expires meanwhile, the members can end up with different keys. {SAFE_WITH_AUTH} fixes this.",
        remedy=Remedy(
            "Upgrade within 3.2 first:",
            Command("upgrade {}", LAST_OF_OLD[release.line]).plus(directory),
            THEN_AGAIN,
        ),
    )


async def cluster_version_reached(context: StepContext) -> None:
    """Some seconds after the last member has a new minor release, the leader raises the cluster
    version. Only then is that upgrade complete, and the next one may begin."""
    statuses = (await ask(context.connection)).answers
    lines = {name: Version.parse(each.version).line for name, each in statuses.items()}
    line, wanted, clock = min(lines.values(), default=None), context.wanted.version, context.clock
    if line is None or wanted is None or wanted.line <= line:
        return
    text, began = f"{line[0]}.{line[1]}", clock.monotonic()

    async def behind() -> str:
        found = await asyncio.gather(*(cluster_version(context.connection, each) for each in lines))
        if not any(found) and clock.monotonic() - began < ONE_CHECK_SECONDS:
            return listed(tuple(lines))  # none tells, so the leader gets the time that it needs
        late = tuple(name for name, each in zip(lines, found, strict=True) if each and each < line)
        return listed(late) if late else ""

    def too_late(names: str) -> ClusterFailed:
        return ClusterFailed(
            f"The cluster version of {names} is still below {text}.",
            why=f"The leader raises it only when it reaches all members, and all run {text}.",
            remedy=Remedy("Find the member that is missing:", Command("doctor"), THEN_AGAIN),
        )

    show = context.showing(f"waiting until the cluster version is {text}")
    await until(behind, clock, PATIENCE, late=too_late, pause=0.25, show=show)
