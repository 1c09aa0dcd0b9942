"""The steps that change users and roles. Part of the closed set of `model/steps/steps.py`.

They contain no passwords.
"""

from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.users import AuthSpec, Grant, Login
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import (
    NO_EFFECT,
    DataEffect,
    Effects,
    KeepsMembership,
    OfMembers,
    StepFacts,
    Trait,
)

OF_AUTH = Trait.NEEDS_MAJORITY | Trait.FOLLOWS_AUTH


class SaveRole(KeepsMembership, frozen=True):
    """Create a role, or change what it permits. `ends`: the users that lose something."""

    role: str
    new: bool
    grants: tuple[Grant, ...]
    revokes: tuple[Grant, ...]
    ends: tuple[str, ...]

    hosts = ()
    effects = NO_EFFECT

    @property
    def traits(self) -> Trait:
        """Return the traits of an auth change, which takes access away if a user loses some."""
        return OF_AUTH | (Trait.TAKES_ACCESS if self.ends else Trait.NONE)

    def __str__(self) -> str:
        parts = []
        if self.grants:
            parts.append(f"it may {listed(tuple(map(str, self.grants)))}")
        if self.revokes:
            parts.append(f"it may no longer {listed(tuple(map(str, self.revokes)))}")
        what = f"{'create' if self.new else 'change'} the role {quoted(self.role)}"
        whose = f" (this affects {names(self.ends)})" if self.ends else ""
        return f"{what}: {'; '.join(parts)}{whose}" if parts else what


class SaveUser(KeepsMembership, frozen=True):
    """Create a user, or change its roles or its login. `login`: None if it stays.

    `ends_password`: a password that it may have now does not work afterwards.
    """

    user: str
    new: bool
    login: Login | None
    grants: tuple[str, ...]
    revokes: tuple[str, ...]
    ends_password: bool = False

    explaining = ("ends_password",)
    hosts = ()
    effects = NO_EFFECT

    @property
    def traits(self) -> Trait:
        """Return the traits of an auth change, which takes access with a role or password."""
        return OF_AUTH | (Trait.TAKES_ACCESS if self.revokes or self.ends_password else Trait.NONE)

    def __str__(self) -> str:
        parts = []
        if self.login is not None:
            parts.append(f"it logs in with a {self.login.value}")
        if self.grants:
            parts.append(f"it gets the {roles(self.grants)}")
        if self.revokes:
            parts.append(f"it loses the {roles(self.revokes)}")
        what = f"{'create' if self.new else 'change'} the user {quoted(self.user)}"
        return f"{what}: {'; '.join(parts)}" if parts else what


def names(users_or_roles: tuple[str, ...]) -> str:
    """Quote these names of users or roles, and join them for a sentence."""
    return listed(tuple(map(quoted, users_or_roles)))


def roles(role_names: tuple[str, ...]) -> str:
    """Name these roles in a sentence, after the word "role" or "roles"."""
    return f"{'role' if len(role_names) == 1 else 'roles'} {names(role_names)}"


class RemoveUser(KeepsMembership, frozen=True):
    """Delete a user. `ends` names the clients and certificates that lose their access."""

    user: str
    ends: tuple[str, ...]

    traits = OF_AUTH | Trait.TAKES_ACCESS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        whose = listed(self.ends) or f"all clients that log in as {quoted(self.user)}"
        return f"remove the user {quoted(self.user)}, which ends the access of {whose}"


class RemoveRole(KeepsMembership, frozen=True):
    """Delete a role. `ends` names the users that had it."""

    role: str
    ends: tuple[str, ...]

    hosts = ()
    effects = NO_EFFECT

    @property
    def traits(self) -> Trait:
        """Return the traits of an auth change, which takes access away if a user had the role."""
        return OF_AUTH | (Trait.TAKES_ACCESS if self.ends else Trait.NONE)

    def __str__(self) -> str:
        what = f"remove the role {quoted(self.role)}"
        return f"{what}, which was used by {names(self.ends)}" if self.ends else what


class EnableAuthentication(KeepsMembership, frozen=True):
    """Enable authentication, and disable it again if that locks anybody out.

    etcdpilot, all users with passwords and all `programs` must still be able to use the cluster.
    """

    programs: tuple[str, ...]  # titles of consumers

    traits = OF_AUTH | Trait.INTERRUPTS_CLIENTS | Trait.TAKES_ACCESS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        what = "enable authentication"
        return f"{what}, and check the access of {listed(self.programs)}" if self.programs else what


class DisableAuthentication(KeepsMembership, frozen=True):
    """Disable authentication, so that every client can read and write all keys."""

    traits = OF_AUTH
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "disable authentication: every client can read and write all keys"


class SetRootPassword(KeepsMembership, frozen=True):
    """Set a new password for root. If we cannot log in, the member `through` restarts for it."""

    through: str = ""

    @property
    def effects(self) -> Effects:
        """Declare that the member `through` stops and starts again, if there is one."""
        return {DataEffect.STOPS: self.hosts, DataEffect.STARTS: self.hosts}

    @property
    def hosts(self) -> tuple[str, ...]:
        """Name the member that restarts for the new password, if one must."""
        return (self.through,) if self.through else ()

    @property
    def traits(self) -> Trait:
        """Return the traits of a password change, and those of a restart if a member restarts."""
        restart = Trait.PAUSES_MEMBER | Trait.MEETS_PEERS_AGAIN | Trait.RESTARTS | Trait.STARTS
        return Trait.NEEDS_MAJORITY | Trait.TAKES_ACCESS | (restart if self.through else Trait.NONE)

    def __str__(self) -> str:
        how = f", which restarts {self.through} twice" if self.through else ""
        return f"set a new password for root{how}"


class StartWithoutLogin(OfMembers, frozen=True):
    """Start members while root's password is unknown. A refused login counts as an answer."""

    members: tuple[str, ...]

    traits = Trait.HARMLESS | Trait.STARTS

    @property
    def effects(self) -> Effects:
        """Declare that the members start with their present data."""
        return {DataEffect.STARTS: self.hosts}

    def after(self, before: Membership) -> Membership:
        """Predict the membership with all these members up and voting."""
        for member in self.members:
            before = before.with_state(member, MemberState.VOTING)
        return before

    def __str__(self) -> str:
        return f"start {listed(self.members)}"


UserStep = (
    SaveRole
    | SaveUser
    | RemoveUser
    | RemoveRole
    | EnableAuthentication
    | DisableAuthentication
    | SetRootPassword
    | StartWithoutLogin
)


def takes_access(step: StepFacts, auth: AuthSpec | None) -> bool:
    """Tell whether a client loses access by this step, if the cluster file has this `auth`.

    While authentication is disabled, every client may do everything.
    """
    if Trait.FOLLOWS_AUTH in step.traits and not (auth and auth.enabled):
        return False
    return isinstance(step, UserStep) and Trait.TAKES_ACCESS in step.traits
