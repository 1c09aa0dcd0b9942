"""Decides how users and roles change, and where among the other steps.

No listed program loses access in between: users and roles exist before a program gets its new
login, old ones are removed after that, and authentication is enabled last.
"""

from collections.abc import Iterable, Iterator, Sequence

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.spec.cluster_spec import PLAIN_NAME, ClusterSpec
from etcdpilot.model.spec.consumers import Program
from etcdpilot.model.spec.users import (
    ROOT,
    UNKNOWN_PASSWORD,
    AuthObservation,
    AuthSpec,
    Login,
    RoleSpec,
    password_file_name,
)
from etcdpilot.model.steps.consumer_steps import UpdateConsumer
from etcdpilot.model.steps.member_steps import UpdateMember
from etcdpilot.model.steps.step_facts import Trait, has_step
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.steps.user_steps import (
    DisableAuthentication,
    EnableAuthentication,
    RemoveRole,
    RemoveUser,
    SaveRole,
    SaveUser,
    UserStep,
    takes_access,
)
from etcdpilot.planning.converge.consumer_changes import reachable
from etcdpilot.planning.converge.encryption import needs_tls_migration

# etcd#21538
WITHOUT_MEMBER_LIST = (Version(3, 4, 42), Version(3, 5, 28), Version(3, 6, 9))


def present(inputs: PlanningInput) -> AuthObservation | None:
    """Return the users and roles that etcd has now. A new cluster has none.

    Returns None if the cluster file says nothing about users, or etcd could not be asked.
    """
    if inputs.wanted.auth is None:
        return None
    if not inputs.has_formed:
        return AuthObservation()
    return inputs.observed.users.value if isinstance(inputs.observed.users, Known) else None


def with_users(inputs: PlanningInput, steps: Sequence[Step]) -> tuple[Step, ...]:
    """Insert the steps for users, roles and authentication at safe places among the other steps.

    Roles and users are saved before the first consumer is updated, or before the first restart on
    the way to http. Removals, and enabling authentication, come last. If no other step depends on
    that order, access is taken away first, so that no failure of another step delays it. Nothing is
    added if the cluster file has no `auth`, or etcd's users could not be read.
    """
    observed, auth = present(inputs), inputs.wanted.auth
    if observed is None or auth is None:
        return tuple(steps)
    first: list[Step] = []
    if observed.enabled and not auth.enabled:
        first.append(DisableAuthentication())
    first += role_changes(auth, observed)
    last: list[Step] = []
    for step in user_changes(inputs, observed):
        if switches_to_certificate(step):
            last.append(step)
        else:
            first.append(step)
    last += removals(inputs, auth, observed)
    if auth.enabled and not (observed.enabled and observed.checked):
        last.append(EnableAuthentication(tuple(each.title for each in inputs.wanted.consumers)))
    is_independent = observed.enabled and observed.checked and not needs_tls_migration(inputs)
    is_independent &= not has_step(steps, UpdateConsumer)
    if is_independent and any(takes_access(step, auth) for step in (*first, *last)):
        return (*first, *last, *steps)
    to_http = changes_to_http(inputs)  # from its first restart on, a certificate is no login

    def needs_users(step: Step) -> bool:
        """Tell whether the new users and roles must exist before this step."""
        return isinstance(step, UpdateConsumer) or (to_http and is_part_of_restart(step))

    place = next((place for place, step in enumerate(steps) if needs_users(step)), len(steps))
    return (*steps[:place], *first, *steps[place:], *last)


def changes_to_http(inputs: PlanningInput) -> bool:
    """Tell whether the cluster is to change from TLS to plain http."""
    return not inputs.wanted.encrypted and needs_tls_migration(inputs)


def is_part_of_restart(step: Step) -> bool:
    """Tell whether a step restarts a member, or updates its peer URL right before that."""
    return isinstance(step, UpdateMember) or Trait.PAUSES_MEMBER in step.traits


def role_changes(auth: AuthSpec, observed: AuthObservation) -> Iterator[UserStep]:
    """Yield a step for each role of the cluster file that is missing, or has other permissions."""
    existing = {role.name: role for role in observed.roles}
    for role in auth.roles:
        before = existing.get(role.name, RoleSpec(role.name, ()))
        grants = tuple(grant for grant in role.grants if grant not in before.grants)
        kept = {grant.keys for grant in role.grants}
        # Another kind of access to the same keys replaces the one before.
        revokes = tuple(grant for grant in before.grants if grant.keys not in kept)
        if role.name not in existing or grants or revokes:
            is_narrower = not all(
                any(new.covers(old) for new in role.grants) for old in before.grants
            )
            affected_users = users_with(role.name, observed) if is_narrower else ()
            yield SaveRole(role.name, role.name not in existing, grants, revokes, affected_users)


def user_changes(inputs: PlanningInput, observed: AuthObservation) -> Iterator[SaveUser]:
    """Yield a step for each user that is missing, or whose login or roles must change."""
    existing = dict(observed.users)
    for user in inputs.wanted.users:
        before = existing.get(user.name, ())
        grants = tuple(role for role in user.roles if role not in before)
        revokes = tuple(role for role in before if role not in user.roles)
        new = user.name not in existing
        login = user.login if new or user.name in observed.logins_due else None
        if new or login or grants or revokes:
            ends = user.name in observed.old_passwords
            yield SaveUser(user.name, new, login, grants, revokes, ends_password=ends)


def switches_to_certificate(step: SaveUser) -> bool:
    """Tell whether this step only switches an existing user from a password to a certificate.

    Such a step comes last: clients keep the password until they have a certificate.
    """
    return step.login is Login.CERTIFICATE and not (step.new or step.grants or step.revokes)


def removals(
    inputs: PlanningInput, auth: AuthSpec, observed: AuthObservation
) -> Iterator[UserStep]:
    """Yield the steps that remove users and roles which the cluster file lacks, except root."""
    for name, _ in observed.users:
        if name != ROOT and auth.user(name) is None:
            yield RemoveUser(name, tuple(using(name, inputs, observed)))
    kept = {role.name for role in auth.roles}
    for role in observed.roles:
        if role.name != ROOT and role.name not in kept:
            yield RemoveRole(role.name, users_with(role.name, observed))


def users_with(role: str, observed: AuthObservation) -> tuple[str, ...]:
    """Name the users that have this role now."""
    return tuple(name for name, roles in observed.users if role in roles)


def using(user: str, inputs: PlanningInput, observed: AuthObservation) -> Iterator[str]:
    """Yield the known clients and certificates that log in as this user."""
    yield from dict(observed.programs).get(user, ())
    for client in inputs.recorded.clients:
        if client.common_name == user:
            yield f"the certificate in {client.directory}"


# What would lock somebody out


def user_refusals(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Refusal]:
    """Refuse changes of users and authentication that would lock out a client, or etcdpilot."""
    auth = inputs.wanted.auth
    observed = present(inputs)
    if auth is None or observed is None:
        return
    yield from unknown_user_refusals(auth, observed)
    steps = tuple(steps)
    yield from unusable_password_refusals(inputs, steps)
    yield from unknown_password_refusals(inputs, auth, observed, steps)
    if not auth.enabled:
        return
    yield from operator_refusals(inputs, inputs.recorded.operator)
    yield from member_backup_refusals(inputs)
    yield from release_refusals(inputs.wanted)
    if not has_step(steps, EnableAuthentication):
        return
    for title, consumer in inputs.observed.consumers:
        if isinstance(consumer, Unknown):
            yield Refusal(
                f"{title} cannot be reached, so authentication is not enabled now.",
                f"{consumer.why}\nWithout a user, etcd would reject it.",
                consumer.remedy
                or "Start its host. If the consumer is no longer used, remove it from `consumers` in the cluster file.",
                "REF-029",
            )


def unknown_user_refusals(auth: AuthSpec, observed: AuthObservation) -> Iterator[Refusal]:
    """Refuse to remove users that existed before the cluster file had `auth`.

    Somebody may depend on them.
    """
    others = tuple(
        name
        for name, _ in observed.users
        if name != ROOT and auth.user(name) is None and not observed.known
    )
    if others:
        yield Refusal(
            f"The cluster has users that the cluster file does not list: {listed(tuple(map(quoted, others)))}.",
            "To manage users with `auth`, etcdpilot would remove them, and the clients that use them would lose access.",
            Remedy(
                "Add them to `auth` in the cluster file. To remove one that is not needed:",
                removal(others),
            ),
            "REF-030",
        )


def unusable_password_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse to create a user, or to give it its first password, if its file cannot be used."""
    logins = {step.user for step in steps if isinstance(step, SaveUser) and step.login}
    for unusable in inputs.recorded.unusable_passwords:
        if unusable.user in logins:
            why = f"The plan must set the password of {quoted(unusable.user)}. Nothing was changed."
            yield Refusal(unusable.problem, why, unusable.remedy, "REF-031")


def unknown_password_refusals(
    inputs: PlanningInput, auth: AuthSpec, observed: AuthObservation, steps: Sequence[Step]
) -> Iterator[Refusal]:
    """Refuse if the plan needs a user's password, and this machine does not have it.

    It needs that of a consumer that lacks it, all when it enables authentication, and that of root
    when TLS is turned off. etcd tells no password, and a new one would lock out whoever uses the
    present one.
    """
    needs = {}
    updated = {step.consumer for step in steps if isinstance(step, UpdateConsumer) and step.urls}
    for consumer, settings in reachable(inputs):
        if consumer.title in updated and settings.password == UNKNOWN_PASSWORD:
            needs[consumer.etcd_user] = f"{consumer.title} logs in with it"
    if has_step(steps, EnableAuthentication):
        why = "Any client could have set it, because authentication is not enabled yet"
        needs = dict.fromkeys(observed.unknown_passwords, why) | needs
    if auth.enabled and changes_to_http(inputs):
        needs[ROOT] = "Without TLS, it is the only login of etcdpilot"
    if names := tuple(name for name in observed.unknown_passwords if name in needs):
        yield Refusal(
            f"This machine does not have the password of {listed(tuple(map(quoted, names)))}.",
            f"{needs[names[0]]}. A new one would lock out the clients that use the present one.",
            advice_on_passwords(inputs, names),
            "REF-031",
        )


def advice_on_passwords(inputs: PlanningInput, names: Sequence[str]) -> Remedy:
    """Advise how to supply these users' present passwords, or to set new ones."""
    unusable = {each.user: each for each in inputs.recorded.unusable_passwords}
    advice: list[Advice | Command] = []
    for name in names:
        if name in unusable:
            advice += (unusable[name].problem, unusable[name].remedy)
    if kept_in_state := [name for name in names if name not in unusable]:
        files = listed(tuple(f"passwords/{password_file_name(name)}" for name in kept_in_state))
        advice += (
            f"Write the present password into {files} in the state directory, with mode 0600. Or set a new one:",
            Command("apply").option("--new-password", *kept_in_state),
        )
    return Remedy(*advice)


def removal(others: Sequence[str]) -> Command:
    """Return a command that deletes the first of these users with a plain name, as an example.

    A user called `--endpoints=…` would be an option of etcdctl. If no name is plain, the command
    lists the users instead.
    """
    plain = next((name for name in others if PLAIN_NAME.fullmatch(name)), None)
    return Command("ctl -- user delete {}", plain) if plain else Command("ctl -- user list")


def operator_refusals(
    inputs: PlanningInput, operator: CertificateFacts | None
) -> Iterator[Refusal]:
    """Refuse authentication if etcdpilot's own client certificate is not for the user root."""
    if inputs.wanted.encrypted and operator is not None and operator.common_name != ROOT:
        yield Refusal(
            "With authentication, etcdpilot would lose its access to the cluster.",
            f"Only the user root may manage a cluster. The client certificate is for {operator.common_name or 'no user'}.",
            "Use a certificate with the common name root (tls.given.operator-cert).",
            "REF-028",
        )


def release_refusals(wanted: ClusterSpec) -> Iterator[Refusal]:
    """Refuse authentication with an etcd release that then shows the member list only to root."""
    if wanted.version in WITHOUT_MEMBER_LIST:
        yield Refusal(
            f"Clients could not work with etcd {wanted.version} once authentication is enabled.",
            "This release shows the member list only to root, and clients such as Patroni need it.",
            Remedy(
                "Upgrade to a newer release first:",
                wanted.manager.way_to(Command("upgrade VERSION")),
            ),
            "REF-029",
        )


def member_backup_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse authentication if the members could no longer take their scheduled backups."""
    wanted = inputs.wanted
    asked = wanted.backup is not None and wanted.backup.on_members.scheduled
    if (asked or inputs.recorded.members_back_up) and not wanted.has_root_on_hosts:
        remedy = "Remove `backup.on-members` from the cluster file, and run:"
        if wanted.encrypted and wanted.tls.issuer.installs_files:
            remedy = f"Add `client-file: client` to `tls` in the cluster file. Or:\n{remedy}"
        yield Refusal(
            "With authentication, the members could not take their backups any more.",
            "Only the user root may take a backup, and the members have no certificate for it.",
            Remedy(f"{remedy}", Command("backup schedule --on-members --remove")),
            "REF-032",
        )


def password_warnings(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Advice]:
    """Warn that setting an existing user's password locks out clients that have another one."""
    changed = tuple(
        quoted(step.user)
        for step in steps
        if isinstance(step, SaveUser)
        and step.login is Login.PASSWORD
        and not step.new
        and step.user != ROOT
    )
    if changed and changes_to_http(inputs):
        yield Remedy(
            f"Over http, clients cannot log in with a certificate. So the password of {listed(changed)} is set first, "
            "before any member restarts. It is in `passwords/` in the state directory, unless the user has a `password-file`.",
            "To prepare the clients, answer no. Set tls.mode back, give these users `login: password`, and run:",
            Command("apply"),
            "Their certificates keep working. When all clients have their passwords, turn TLS off again.",
        )
    elif changed:
        yield (
            f"The password of {listed(changed)} is set again. If it differs from the present one, clients cannot log in "
            "until they have it. Those under `consumers` get it in this run, right after the change."
        )


def user_warnings(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Advice]:
    """Yield the warnings about users and authentication, such as who loses access."""
    wanted = inputs.wanted
    if wanted.auth is None:
        return
    if inputs.has_formed and isinstance(inputs.observed.users, Unknown):
        yield f"Users and roles were not compared with the cluster file: {inputs.observed.users.why}."
    observed = present(inputs)
    is_about_users = has_step(steps, SaveUser)
    names = observed.unknown_passwords if observed else ()
    if not is_about_users:  # whoever has named a file, or has changed one, expects it to count
        unusable = {each.user for each in inputs.recorded.unusable_passwords}
        names = tuple(name for name in names if name in unusable)
    if names:
        yield Remedy(
            f"The password of {listed(tuple(map(quoted, names)))} stays as it is. This machine does not have it.",
            advice_on_passwords(inputs, names),
        )
    if has_step(steps, EnableAuthentication):
        if not wanted.encrypted:
            yield "Without TLS, the passwords of users can be read on the network."
        names = tuple(user.name for user in wanted.auth.users)
        who = f"the users {listed((ROOT, *names))}" if names else "the user root"
        yield f"From now on, only {who} can use the cluster. All other clients lose their access."
    if wanted.auth.enabled:
        yield from password_warnings(inputs, steps)
    stopping = any(
        isinstance(step, EnableAuthentication) or Trait.PAUSES_MEMBER in step.traits
        for step in steps
    )
    programs = [each for each in wanted.consumers if each.program is Program.PATRONI]
    if wanted.auth.enabled and stopping and not all(each.pauses for each in programs):
        yield (
            "Patroni may stop its primary for a while, because it does not log in to etcd again in time. "
            "To prevent that, remove `pause: false` from the cluster file."
        )
