"""Knows what single consumers need besides endpoints and files.

Patroni needs a restart, APISIX a server name, and all of them a role for their prefix.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from copy import replace

from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.etcd.answers import Access
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.consumers import (
    RESTART_NEEDED,
    ConsumerObservation,
    ConsumerSpec,
    Program,
)
from etcdpilot.model.spec.users import ROOT, Grant
from etcdpilot.rendering import consumer_settings
from etcdpilot.rendering.certificate_files import server_certificate
from etcdpilot.rendering.consumer_connections import (
    ConsumerAccess,
    common_server_name,
    has_only_names,
)
from etcdpilot.rendering.consumer_files import access_of


def access_for(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> ConsumerAccess:
    """Return the endpoints, files, login and TLS server name that a consumer should use."""
    access = access_of(consumer, observed, inputs.wanted, inputs.recorded)
    if not needs_server_name(consumer, observed, inputs):
        return access
    return replace(access, server_name=server_name(consumer, observed, inputs))


def settings_now(consumer: ConsumerSpec, observed: ConsumerObservation) -> ConsumerAccess:
    """Parse the etcd settings in a consumer's present file. If that fails, they have no URLs."""
    with suppress(ValueError):
        if settings := consumer_settings.read_settings(
            consumer.program, observed.text(consumer.file)
        ):
            return settings
    return ConsumerAccess(())


# Patroni


def needs_restart(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> bool:
    """Tell whether the consumer is a Patroni that takes these new settings only at a restart.

    At a reload, Patroni takes only user and password (patroni/dcs/etcd.py, `reload_config`).
    """
    if consumer.program is not Program.PATRONI:
        return False
    without_login = replace(access, user="", password="")
    return not consumer_settings.means_the_same(settings_now(consumer, observed), without_login)


def awaits_restart(consumer: ConsumerSpec, observed: ConsumerObservation) -> bool:
    """Tell whether an interrupted update wrote a consumer's settings, but did not restart it.

    It is false for a consumer that etcdpilot may not restart.
    """
    return consumer.may_restart and observed.text(consumer.waiting) == RESTART_NEEDED


def restart_warning(consumer: ConsumerSpec) -> Advice:
    """Word the warning that the user must restart Patroni, which etcdpilot may only reload."""
    return (
        f"{consumer.title} reads new endpoints and paths only at a restart, and is only reloaded, because "
        f"{consumer.why_no_restart}. To restart it without stopping PostgreSQL: "
        + Command.shell("patronictl pause --wait")
        + ", then restart Patroni, then "
        + Command.shell("patronictl resume")
    )


def no_restart_refusal(consumer: ConsumerSpec) -> Refusal:
    """Build the refusal for a Patroni that we cannot restart, and whose endpoints all leave."""
    return Refusal(
        f"{consumer.title} would lose etcd, because all members that it knows leave.",
        f"It reads new endpoints only at a restart, and {consumer.why_no_restart}.",
        f"In the cluster file, set `restart` for {consumer.name} to a command that restarts Patroni and leaves "
        "PostgreSQL running.",
        "I28",
    )


# APISIX


def needs_server_name(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> bool:
    """Tell whether the consumer is an APISIX that needs a TLS server name (SNI) to verify etcd.

    It does if it verifies etcd, and has such a name already or a client URL has an IP address.
    nginx compares only the DNS names of a certificate, even if the URL has an IP address
    (ngx_ssl_check_host). One name counts for all endpoints.
    """
    if consumer.program is not Program.APISIX or not inputs.wanted.encrypted:
        return False
    has_one = bool(settings_now(consumer, observed).server_name)
    return consumer_settings.verifies_etcd(observed.text(consumer.file)) and (
        has_one or not has_only_names(inputs.wanted.client_urls)
    )


def server_name(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> str:
    """Choose a DNS name that all members' server certificates will have, or return an empty text.

    One that the certificates have already comes first.
    """
    present = settings_now(consumer, observed).server_name
    now, later = [], []
    for member in inputs.wanted.members:
        names_now = present_names(member, inputs)
        if names_now is not None:
            now.append(names_now)
        names_later = coming_names(member, inputs)
        if names_later is not None:
            later.append(names_later)
    return common_server_name([*later, *now], present) or common_server_name(later, present)


def can_verify_now(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> bool:
    """Tell whether the members' present certificates all have the consumer's TLS server name."""
    name = settings_now(consumer, observed).server_name
    per_member = (present_names(member, inputs) for member in inputs.wanted.members)
    now = [names for names in per_member if names is not None]
    return bool(name and now) and common_server_name(now, name) == name


def present_names(member: MemberSpec, inputs: PlanningInput) -> tuple[str, ...] | None:
    """Return the DNS names in a member's present server certificate, or None if it was not read."""
    host = inputs.observed.reachable.get(member.name)
    path = inputs.wanted.certificate_paths(member).server_cert
    facts = host.certificate(path) if host else None
    return facts.dns_names if facts else None


def coming_names(member: MemberSpec, inputs: PlanningInput) -> tuple[str, ...] | None:
    """Return the DNS names in a member's server certificate after the plan.

    If etcdpilot issues it, they are those that it would put in. Otherwise they are those of the
    given certificate, or without one those of the present one. Returns None if that was not read.
    """
    if inputs.wanted.issues_certificates:
        return server_certificate(inputs.wanted, member).dns_names
    for pair in inputs.recorded.given.pairs:
        if (pair.owner, pair.purpose) == (member.name, Purpose.SERVER) and pair.facts:
            return pair.facts.dns_names
    return present_names(member, inputs)


def no_server_name_refusal(consumer: ConsumerSpec, inputs: PlanningInput) -> Refusal:
    """Build the refusal for an APISIX that finds no DNS name common to all server certificates."""
    name = f"{inputs.wanted.name}.etcd.internal"
    fix = (
        f"Add one to `tls.extra-names` in the cluster file, such as {name}."
        if inputs.wanted.issues_certificates
        else f"Give all members a server certificate that also has one such name, for example {name}."
    )
    return Refusal(
        f"{consumer.title} cannot verify the members: no DNS name is in all their server certificates.",
        "APISIX ignores IP addresses in certificates, and `deployment.etcd.tls.sni` is one name for all endpoints.",
        f"{fix} The name does not have to resolve. To change the cluster before that, remove {consumer.name} from "
        "`consumers`.",
        "I28",
    )


# Roles


def denied_prefix(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> str:
    """Return the consumer's key prefix if its user may read no key there, or an empty text.

    It is also empty if authentication is off, or the cluster file does not list that user.
    """
    auth = inputs.wanted.auth
    user = auth.user(consumer.etcd_user) if auth and auth.enabled else None
    prefix = consumer_settings.prefix_in(consumer.program, observed.text(consumer.file))
    if auth is None or user is None or ROOT in user.roles or not prefix:
        return ""
    grants = (grant for role in auth.roles if role.name in user.roles for grant in role.grants)
    return "" if any(overlapping(grants, prefix)) else prefix


def overlapping(grants: Iterable[Grant], prefix: str) -> Iterator[Grant]:
    """Yield the grants that allow reading at least some keys with this prefix.

    A partial grant counts, because the consumer may need no more than that.
    """
    for grant in grants:
        has_start = grant.key <= prefix and (grant.end == "\0" or prefix < grant.end)
        if grant.access is not Access.WRITE and (has_start or grant.key.startswith(prefix)):
            yield grant


def denied_refusal(consumer: ConsumerSpec, prefix: str) -> Refusal:
    """Build the refusal for a consumer whose user's roles do not permit its key prefix."""
    user = consumer.etcd_user
    return Refusal(
        f"{consumer.title} keeps its keys below {prefix}, which the roles of the user {user} do not permit.",
        "With authentication, etcd denies its requests.",
        "Permit them in `auth.roles` of the cluster file, for example with "
        f"{{name: {user}, permissions: [{{prefix: {prefix}, access: readwrite}}]}}.",
        "I28",
    )
