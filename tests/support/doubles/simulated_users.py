"""How the users and roles of a simulated cluster change with each step."""

from __future__ import annotations

from copy import replace

from etcdpilot.model.spec.users import AuthObservation, RoleSpec
from etcdpilot.model.steps.user_steps import (
    DisableAuthentication,
    EnableAuthentication,
    RemoveRole,
    RemoveUser,
    SaveRole,
    SaveUser,
    UserStep,
)


def users_after(step: UserStep, before: AuthObservation) -> AuthObservation:
    users = dict(before.users)
    roles = {role.name: role.grants for role in before.roles}
    due = before.logins_due
    match step:
        case SaveRole():
            gone = {grant.keys for grant in (*step.revokes, *step.grants)}
            kept = (grant for grant in roles.get(step.role, ()) if grant.keys not in gone)
            roles[step.role] = (*kept, *step.grants)
        case SaveUser():
            kept_roles = (role for role in users.get(step.user, ()) if role not in step.revokes)
            users[step.user] = (*kept_roles, *step.grants)
            due = tuple(name for name in due if name != step.user or step.login is None)
        case RemoveUser():
            users.pop(step.user)
        case RemoveRole():
            roles.pop(step.role)
            users = {
                name: tuple(role for role in each if role != step.role)
                for name, each in users.items()
            }
        case EnableAuthentication() | DisableAuthentication():
            pass
    return replace(
        before,
        enabled=isinstance(step, EnableAuthentication)
        or (before.enabled and not isinstance(step, DisableAuthentication)),
        roles=tuple(RoleSpec(*each) for each in roles.items()),
        users=tuple(users.items()),
        logins_due=due,
    )
