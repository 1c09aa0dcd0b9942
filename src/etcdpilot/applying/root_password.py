"""Gives root the password in the state directory, also if etcdpilot cannot log in."""

from copy import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.applying.waits import answers, time_for_data
from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.setup.stand_in_run import StandIn
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, StalePlanError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec, Purpose
from etcdpilot.model.spec.users import ROOT, operator_user
from etcdpilot.model.state.observation import Process
from etcdpilot.model.steps.user_steps import SetRootPassword, StartWithoutLogin
from etcdpilot.rendering.process_options import running_options
from etcdpilot.rendering.stand_in_options import stand_in_options
from etcdpilot.state.user_passwords import (
    digest_of,
    keep_root_password,
    note_login,
    provide_password,
)

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext
    from etcdpilot.etcd.api.auth import Auth

NAME = "stand-in.etcdpilot.invalid"
CLOCK_ERROR = timedelta(days=1)
AGAIN_SECONDS = 0.2


async def start(step: StartWithoutLogin, context: StepContext) -> None:
    await gather_all(*(context.driver(name).start() for name in step.members))
    try:
        await answers(step.members, context, refusal_counts=True)
    except ClusterFailed as error:
        error.advice = Remedy(
            error.advice,
            "If the others have a quorum, to go on with them:",
            Command("recover password --allow-interruption"),
        )
        raise


async def set_password(step: SetRootPassword, context: StepContext) -> None:
    """The password is kept before it is set, so that a later run can log in with it."""
    password = provide_password(context.state, operator_user(context.wanted.encrypted))
    keep_root_password(context.state, password, works=False)
    if step.through:
        context.show_wait(f"running {step.through} with a CA that only this command has")
        await set_through_stand_in(step.through, password, context)
    else:
        await change(password, context.connection.client().auth)
    keep_root_password(context.state, password, works=True)
    if context.wanted.auth is not None:
        note_login(context.state, ROOT, digest_of(context.recorded.cluster_id, password))
    await context.reconnect()
    await answers(step.hosts, context)


async def change(password: str, auth: Auth) -> None:
    await auth.change_password(ROOT, password)
    try:
        await auth.check_password(ROOT, password)
    except Denied:
        raise ClusterFailed(
            "etcd does not accept the new password of root.",
            why="The user was created with --no-password, and etcd cannot change that.",
            remedy="Log in with a client certificate whose CN is root.",
        ) from None


async def set_through_stand_in(name: str, password: str, context: StepContext) -> None:
    driver = context.driver(name)
    process = (await driver.inspect()).process
    if process is None:
        raise StalePlanError(f"{name} has stopped meanwhile.", remedy="Run the same command again.")
    stand_in, credentials = with_own_ca(process, context.wanted.version, context.clock.now())
    endpoint = replace(context.connection.endpoints[name], secure=True, name=NAME)
    seconds = context.wanted.abilities.start_seconds + await time_for_data(context, name)
    async with driver.standing_in(stand_in) as host:
        endpoint = replace(endpoint, host=host or endpoint.host)
        deadline = context.clock.monotonic() + seconds
        while True:
            connection = ClusterConnection({name: endpoint}, credentials)
            connection.before_change = context.connection.before_change
            try:
                await connection.client().auth.users()
            except ClusterFailed:
                if context.clock.monotonic() > deadline:
                    raise
            else:
                await change(password, connection.client().auth)
                return
            finally:
                await connection.close()
            await context.clock.sleep(AGAIN_SECONDS)


def with_own_ca(
    process: Process, release: Version | None, now: datetime
) -> tuple[StandIn, TlsCredentials]:
    """The key of the CA is forgotten at once, and that of root stays in this process."""
    from etcdpilot.pki.authority import issue, make_authority

    begin, lifetime = now - CLOCK_ERROR, 2 * CLOCK_ERROR
    ca = make_authority(AuthoritySpec(NAME, "etcdpilot stand-in", lifetime=lifetime), begin)
    server = issue(ca, CertificateSpec(NAME, Purpose.SERVER, NAME, dns_names=(NAME,)), begin)
    root = issue(ca, CertificateSpec(NAME, Purpose.CLIENT, ROOT), begin)
    options, trusted = stand_in_options(running_options(process), release), ca.certificate_pem
    return (
        StandIn(process, options, trusted, server.certificate_pem, server.key_pem),
        TlsCredentials(trusted, root.certificate_pem, root.key_pem),
    )
