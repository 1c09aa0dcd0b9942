"""`pki client`: issues client certificates."""

import re
from copy import replace
from datetime import timedelta
from pathlib import Path

import click

from etcdpilot.clusterfile.file_problems import did_you_mean
from etcdpilot.console.documents import fields_of
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.console.text import clean, mark
from etcdpilot.files.atomic_writes import find_owner
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.pki.client_options import ClientOptions

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
PARTS = ("C", "ST", "L", "O", "OU")


@click.command()
@click.argument("name")
@shared(FILE, OUTPUT, DRY_RUN)
@click.option(
    "--cn",
    default="",
    help="Common name. It is the etcd user name if etcd's auth is on.  [default: as before, or NAME]",
)
@flag(
    "--without-user",
    help="For a client that logs in with a password over etcd's HTTP API: the certificate names no user, "
    "because it has no CN. The client still has its user in etcd.",
)
@click.option(
    "--out",
    type=click.Path(path_type=Path),
    default=Path(),
    metavar="DIR",
    help="Directory for the files.  [default: the current one]",
)
@click.option(
    "--owner",
    metavar="USER[:GROUP]",
    help="User who will own the files, such as postgres.  [default: as before, or you]",
)
@click.option(
    "--subject",
    multiple=True,
    metavar="PART=VALUE",
    help="Part of the subject: O=payments, OU=…, C=…. Can be repeated.",
)
@click.option(
    "--days",
    type=click.IntRange(1, 36500),
    help="How long the certificate is valid.  [default: as long as those of members]",
)
@flag(
    "--in-place",
    help="The client reads these very files and reloads them, so a renewal needs no confirmation.  [default: as before]",
)
@flag("--copied", help="Take back --in-place: the client has a copy of the files.")
@flag("--force", help="Replace files even if this command has not issued them.")
def client(
    call: Invocation,
    name: str,
    cn: str,
    without_user: bool,
    out: Path,
    owner: str | None,
    subject: tuple[str, ...],
    days: int | None,
    in_place: bool,
    copied: bool,
    force: bool,
) -> None:
    """Issue a client certificate for an application: NAME.crt, NAME.key, and ca.crt, which it must
    trust.

    Run the command again to renew the files. Files that are replaced keep their owner and mode.
    The former certificate is watched until `pki delivered` says that the client has the new one.
    """
    from etcdpilot.workflows.doctor.timer_probes import renewal_warning
    from etcdpilot.workflows.pki import certificate_commands

    if not NAME.fullmatch(name):
        raise SpecError(
            f"{name!r} cannot be used as a file name.",
            remedy="Use letters, digits, dots, dashes and underscores.",
        )
    if cn and without_user:
        raise click.UsageError("--cn and --without-user cannot be used together.")
    if in_place and copied:
        raise click.UsageError("--in-place and --copied cannot be used together.")
    chosen = call.select_cluster()
    lifetime = timedelta(days=days) if days else None
    belongs_to = find_owner(owner) if owner else None
    options = ClientOptions(
        name, cn, out, tuple(map(part, subject)), lifetime, force, belongs_to, not without_user
    )
    if in_place or copied:
        options = replace(options, in_place=in_place)
    issued = certificate_commands.issue_client(chosen, options)
    call.print_report(as_document(issued, options), as_text(issued, options, chosen.wanted))
    warn(*unknown_user_warnings(issued.common_name, chosen.wanted))
    for other in certificate_commands.other_places(chosen, issued):
        note = f"! {name} also has a certificate in {other.directory}. If the new one replaces it:"
        say(Remedy(note, other.retirement), err=True)
    if warning := renewal_warning(chosen.wanted, chosen.state):
        say(warning, err=True)


def unknown_user_warnings(common_name: str, wanted: ClusterSpec) -> list[str]:
    """Warn if etcd will take the common name for a user that the cluster file does not have."""
    from etcdpilot.model.spec.users import ROOT

    auth = wanted.auth
    if auth is None or common_name in ("", ROOT) or auth.user(common_name):
        return []
    similar = did_you_mean(common_name, (user.name for user in auth.users))
    return [
        f"`auth.users` in the cluster file has no user {common_name}.{similar} With authentication "
        "on, this certificate gives access to no key until you add that user."
    ]


def part(text: str) -> tuple[str, str]:
    name, _, value = text.partition("=")
    if name not in PARTS or not value:
        raise SpecError(
            f"--subject does not accept {text!r}.",
            remedy=f"Write one of {', '.join(PARTS)} with a value, such as O=etcd. For the common name, use --cn.",
        )
    return name, value


def as_text(issued: IssuedClient, options: ClientOptions, wanted: ClusterSpec) -> Remedy:
    from etcdpilot.workflows.pki.deliveries import delivery_steps

    get = Command("kv get KEY --endpoints {}", ",".join(wanted.client_urls))
    get = get.plus(
        "--cacert {} --cert {} --key {}", options.trusted, options.certificate, options.key
    )
    user = "" if issued.common_name else ", without a common name"
    files = f"{options.certificate}, {options.key} and {options.trusted}"
    access = "The client can read and write all keys, unless you list users under `auth` in the cluster file."
    return Remedy(
        f"{mark(True)} Certificate for {clean(issued.common_name or issued.name)}{user}, "
        f"valid until {issued.not_after[:10]}: {clean(files)}",
        delivery_steps([issued]) if issued.former else "",
        access if wanted.auth is None else "",
        "Read a key with it:",
        get,
    )


def as_document(issued: IssuedClient, options: ClientOptions) -> dict[str, object]:
    return {
        "name": issued.name,
        "common_name": issued.common_name,
        "certificate": str(options.certificate),
        "key": str(options.key),
        "ca": str(options.trusted),
        **fields_of(issued, "not_before", "not_after", "fingerprint", "in_place"),
    }
