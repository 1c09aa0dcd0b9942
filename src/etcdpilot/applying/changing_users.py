"""Changes users and roles of etcd's access control.

Each step can be repeated: what an interrupted one has already done is left as it is.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Collection
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, assert_never

from etcdpilot.applying import root_password
from etcdpilot.applying.consumer_checks import check_since, lasting_failure, text_on
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.patroni_keys import lease_age
from etcdpilot.etcd.call_errors import Denied, NotFound, Rejected
from etcdpilot.hosts.consumer_host import open_consumer
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.spec.users import ROOT, Login, UserSpec, operator_user
from etcdpilot.model.state.recorded_state import OpenWatches
from etcdpilot.model.steps.step_facts import Trait, hosts_with_trait
from etcdpilot.model.steps.user_steps import (
    DisableAuthentication,
    EnableAuthentication,
    RemoveRole,
    RemoveUser,
    SaveRole,
    SaveUser,
    SetRootPassword,
    StartWithoutLogin,
    UserStep,
    takes_access,
)
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.consumer_commands import stopped_command
from etcdpilot.rendering.consumer_settings import patroni_identity
from etcdpilot.state.issued_certificates import forget_clients, issued_clients
from etcdpilot.state.records import OPEN_WATCHES
from etcdpilot.state.user_passwords import (
    NO_PASSWORD,
    digest_of,
    keep_root_password,
    note_checked,
    note_login,
    provide_password,
    root_passwords,
    usable_password,
)
from etcdpilot.state.watch_records import recorded_watches

if TYPE_CHECKING:
    from etcdpilot.etcd.api.auth import Auth

STILL_WORKS_SECONDS = 40.0  # Patroni asks etcd every 10 s
TIMES = 10  # that the role root is taken back


async def change_users(step: UserStep, context: StepContext) -> None:
    """Carry out the step. If it takes access away, first record which members must restart."""
    if takes_access(step, context.wanted.auth):
        await record_open_watches(step, context)
    await work_for(step, context)
    if isinstance(step, DisableAuthentication) and not has_revoked(context):
        context.state.write(OPEN_WATCHES, None)


def has_revoked(context: StepContext) -> bool:
    """Tell whether connections with revoked certificates may still be open."""
    watches = recorded_watches(context.state)
    return watches is not None and watches.has_revoked


async def record_open_watches(step: UserStep, context: StepContext) -> None:
    """Record the processes that the members have now, which may serve watches without access.

    A cluster that this plan has created has had no clients yet.
    """
    steps = context.steps
    place = steps.index(step)
    is_recorded = place > 0 and takes_access(steps[place - 1], context.wanted.auth)
    if is_recorded or not context.planned[0].relies_on.states:
        return
    names = sorted(context.before_step.voters)
    starting = hosts_with_trait(steps, Trait.STARTS)
    marks = await asyncio.gather(*(process_mark(name, starting, context) for name in names))
    processes = tuple(
        (name, mark) for name, mark in zip(names, marks, strict=True) if mark is not None
    )
    watches = OpenWatches(context.clock.now(), processes, has_revoked(context))
    context.state.write(OPEN_WATCHES, watches)


async def process_mark(name: str, starting: Collection[str], context: StepContext) -> str | None:
    """Return what tells a member's process from its next one, or an empty text if it is not known.

    Return None if it is stopped. The host of a member that does not answer is asked only if the
    plan is `starting` it, because a lost host would take long.
    """
    answers = context.before_step.is_voting(name)
    if not answers and name not in starting:
        return ""
    try:
        host = await context.driver(name).inspect()
    except HostFailed:
        return ""
    if host.runs:
        return platform_of(context.wanted).process_mark(host)
    return "" if answers or host.silent_node else None


def work_for(step: UserStep, context: StepContext) -> Awaitable[None]:
    match step:
        case SaveRole():
            return save_role(step, context)
        case SaveUser():
            return save_user(step, context)
        case RemoveUser():
            return remove_user(step, context)
        case RemoveRole():
            return unless_gone(auth_of(context).delete_role(step.role))
        case EnableAuthentication():
            return enable(step, context)
        case DisableAuthentication():
            return auth_of(context).disable()
        case SetRootPassword():
            return root_password.set_password(step, context)
        case StartWithoutLogin():
            return root_password.start(step, context)
        case _:
            assert_never(step)


def auth_of(context: StepContext) -> Auth:
    return context.connection.client().auth


async def is_added(adding: Awaitable[None]) -> bool:
    """False if there is such a user or role already: an interrupted attempt has created it, or,
    before authentication was enabled, anybody, with a password of their own."""
    try:
        await adding
    except Rejected as error:
        if "already exist" not in error.text:
            raise
        return False
    return True


async def unless_gone(removing: Awaitable[None]) -> None:
    with suppress(NotFound):  # an earlier attempt has succeeded
        await removing


async def save_role(step: SaveRole, context: StepContext) -> None:
    auth = auth_of(context)
    if step.new:
        await is_added(auth.add_role(step.role))
    for grant in step.grants:
        key, end = (part.encode(errors="surrogateescape") for part in grant.keys)
        await auth.permit(step.role, grant.access, key, range_end=end)
    for grant in step.revokes:
        key, end = (part.encode(errors="surrogateescape") for part in grant.keys)
        await auth.forbid(step.role, key, range_end=end)


async def save_user(step: SaveUser, context: StepContext) -> None:
    auth, user = auth_of(context), user_of(step.user, context)
    if step.login is not None:
        await set_login(user, context, new=step.new)
    for role in step.grants:
        await auth.grant_role(user.name, role)
    for role in step.revokes:
        if role == ROOT:
            await take_back_root(user.name, context)
        else:
            await auth.revoke_role(user.name, role)


def user_of(name: str, context: StepContext) -> UserSpec:
    found = context.wanted.auth.user(name) if context.wanted.auth else None
    return found or operator_user(context.wanted.encrypted)


async def set_login(user: UserSpec, context: StepContext, *, new: bool) -> None:
    """The digest is recorded last, so that an interrupted change is repeated."""
    auth, state = auth_of(context), context.state
    by_password = user.login is Login.PASSWORD or user.name == ROOT
    password = provide_password(state, user) if by_password else ""
    if user.name == ROOT:  # after an interruption, its file may be edited again
        keep_root_password(state, password, works=False)
    if not (new and await is_added(auth.add_user(user.name, password or None))):
        # The old password must not work any more once the user has a certificate.
        await auth.change_password(user.name, password or secrets.token_urlsafe(24))
        if by_password and not await accepts(user.name, password, auth):
            await create_again(user, password, auth)
    if user.name == ROOT:
        keep_root_password(state, password, works=True)
    note_login(state, user.name, digest_of(context.recorded.cluster_id, password))


async def accepts(user: str, password: str, auth: Auth) -> bool:
    """False if the user was created without a password: then etcd does not accept any later. True
    for root, which cannot be created again, and has a certificate."""
    try:
        await auth.check_password(user, password)
    except Denied:
        return user == ROOT
    except Rejected as error:
        return "not enabled" not in error.text
    return True


async def record_restored_logins(context: StepContext, *, are_as_in_file: bool) -> None:
    """Record the logins that the restored cluster has as its cluster file asks.

    The others stay due for `apply`. If the users `are_as_in_file`, those with a certificate have
    no password, which not every release of etcd can show.
    """
    wanted, state = context.wanted, context.state
    if wanted.auth is None:
        return
    for user in wanted.users:
        password = usable_password(state, user)
        if password is None:
            continue
        has_none = are_as_in_file and password == NO_PASSWORD
        if has_none or await has_password(user.name, password, auth_of(context)):
            note_login(state, user.name, digest_of(context.recorded.cluster_id, password))


async def has_password(user: str, password: str, auth: Auth) -> bool:
    """Tell whether a login proves that the user has this password, or with NO_PASSWORD, none."""
    try:
        await auth.check_password(user, password or "-")
    except ClusterFailed as error:
        return not password and "no password user" in f"{error.what} {error.why}"
    return bool(password)


async def create_again(user: UserSpec, password: str, auth: Auth) -> None:
    before = await auth.roles_of(user.name)
    await auth.delete_user(user.name)
    await auth.add_user(user.name, password)
    for role in before:
        await auth.grant_role(user.name, role)


async def remove_user(step: RemoveUser, context: StepContext) -> None:
    if step.user in await administrators(context):
        await take_back_root(step.user, context)
    if context.wanted.auth and context.wanted.auth.enabled:
        # Their access ends, so nobody has to renew them. A repeated run would not come here again.
        retired = (x for x in issued_clients(context.state) if x.common_name == step.user)
        forget_clients(context.state, frozenset(each.fingerprint for each in retired))
    await unless_gone(auth_of(context).delete_user(step.user))
    note_login(context.state, step.user, "")


async def administrators(context: StepContext) -> list[str]:
    """The users with the role root."""
    auth, found = auth_of(context), []
    for name in await auth.users():
        with suppress(NotFound):  # removed in this moment
            if ROOT in await auth.roles_of(name):
                found.append(name)
    return found


async def take_back_root(user: str, context: StepContext) -> None:
    """Such a user could set passwords for others, and go on under their names. So these are
    replaced. If that is interrupted, the missing records cause it to be repeated."""
    for each in users_with_certificates(context):
        note_login(context.state, each.name, "")
    with suppress(Rejected):  # the user or its role is already gone
        await auth_of(context).revoke_role(user, ROOT)
    await replace_passwords(context)


# Enabling


async def enable(step: EnableAuthentication, context: StepContext) -> None:
    """Enable authentication. It is disabled again if a listed program cannot use the cluster with
    it."""
    await context.reconnect()  # without TLS, from now on with the password of root
    programs = [each for each in context.wanted.consumers if each.title in step.programs]
    running = await working(programs)
    leased = await with_leases([each for each, _ in running], context)
    note_checked(context.state, checked=False)
    try:
        await auth_of(context).enable()  # may succeed even if its answer is lost
        await replace_passwords(context)
        await require_listed_administrators(context)
        await require_access(context)
        if running:
            enabled_at = context.clock.monotonic()
            context.show_wait(
                f"waiting until {listed(tuple(each.title for each, _ in running))} can use etcd"
            )
            checks = (require_works(each, since, context) for each, since in running)
            await asyncio.gather(*checks)
            await asyncio.gather(*(require_renewal(*each, enabled_at, context) for each in leased))
    except BaseException:
        await asyncio.shield(disable_again(context))
        raise
    note_checked(context.state, checked=True)


async def working(programs: list[ConsumerSpec]) -> list[tuple[ConsumerSpec, int]]:
    """Programs that run, and the time on their hosts."""
    found = []
    for consumer in (each for each in programs if each.secret is None):
        async with open_consumer(consumer) as host:
            if await host.why_not(stopped_command(consumer)):
                found.append((consumer, await host.clock()))
    return found


async def replace_passwords(context: StepContext) -> None:
    """Of root and of users with certificates. While authentication was disabled, every client could
    set a password for them, and would keep their access. Other passwords are checked by
    `require_access`."""
    there = await auth_of(context).users()
    for user in users_with_certificates(context):
        if user.name in there and usable_password(context.state, user) is not None:
            await set_login(user, context, new=False)


def users_with_certificates(context: StepContext) -> list[UserSpec]:
    return [user for user in context.wanted.users if user.login is Login.CERTIFICATE]


async def require_listed_administrators(context: StepContext) -> None:
    """Until authentication was enabled, every client could get the role root, also after the plan
    was made. ClusterFailed if somebody keeps getting it."""
    listed_ones = {ROOT, *(user.name for user in context.wanted.users if ROOT in user.roles)}
    for _ in range(TIMES):
        found = [name for name in await administrators(context) if name not in listed_ones]
        if not found:
            return
        for name in found:
            await take_back_root(name, context)
    raise ClusterFailed(
        "Authentication was disabled again, because somebody keeps adding administrators.",
        why=f"The cluster file does not give the role root to {listed(tuple(map(quoted, found)))}.",
        remedy="Stop the client that does this, then run the same command again.",
    )


async def require_access(context: StepContext) -> None:
    """ClusterFailed unless etcdpilot and all users whose password it has can log in."""
    auth = auth_of(context)
    await auth.users()
    for user in context.wanted.auth.users if context.wanted.auth else ():
        if password := usable_password(context.state, user):
            try:
                await auth.check_password(user.name, password)
            except Denied as error:
                note_login(context.state, user.name, "")
                raise ClusterFailed(
                    f"{user.name} could not log in, so authentication was disabled again.",
                    why=error.why,
                    remedy="Run the same command again. It sets the password again.",
                ) from error


async def require_works(consumer: ConsumerSpec, since: int, context: StepContext) -> None:
    """HostFailed if the program does not reach etcd any more."""
    async with open_consumer(consumer) as host:
        # For other programs, that time means that they must have started since then.
        is_own = consumer.check and consumer.program is not Program.KUBE_APISERVER
        since = since if is_own or consumer.program is Program.PATRONI else 0
        check = await check_since(since, consumer, host)
        if why := await lasting_failure(consumer, host, check, STILL_WORKS_SECONDS, context):
            raise access_lost(consumer, why)


async def with_leases(
    programs: list[ConsumerSpec], context: StepContext
) -> list[tuple[ConsumerSpec, str]]:
    """Return each Patroni that has a member key with a lease, and that key."""
    found = []
    for consumer in (each for each in programs if each.is_patroni_on_host):
        async with open_consumer(consumer) as host:
            name, prefix = patroni_identity(await text_on(host, consumer.file))
        key = f"{prefix}/members/{name}"
        if name and prefix and await lease_age(key, context) is not None:
            found.append((consumer, key))
    return found


async def require_renewal(
    consumer: ConsumerSpec, key: str, enabled_at: float, context: StepContext
) -> None:
    """HostFailed unless this Patroni renews the lease of its key, and so of its leader lock.

    Its REST API cannot tell: it counts a look into its own cache as an answer of etcd.
    """
    deadline = context.clock.monotonic() + STILL_WORKS_SECONDS
    while (now := context.clock.monotonic()) < deadline:
        age = await lease_age(key, context)
        if age is not None and age < now - enabled_at:
            return
        context.show_wait(f"waiting until {consumer.title} renews its lease")
        await context.clock.sleep(0.5)
    raise access_lost(consumer, f"It has not renewed the lease of {key}.")


def access_lost(consumer: ConsumerSpec, why: str) -> HostFailed:
    return HostFailed(
        consumer.title,
        f"{consumer.title} lost its access to etcd, so authentication was disabled again.",
        why=why,
        remedy=f"Perhaps the roles of the user {consumer.etcd_user} do not permit all keys that the "
        "program uses, or the consumer has not read its new settings. Correct that, then run the "
        "same command again.",
    )


async def disable_again(context: StepContext) -> None:
    """With the password of root if the certificate is not accepted."""
    try:
        await auth_of(context).disable()
    except EtcdpilotError:
        await context.connection.close()
        context.connection.log_in_as(ROOT, partial(root_passwords, context.state))
        await auth_of(context).disable()
