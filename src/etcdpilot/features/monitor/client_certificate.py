"""The client certificate with which Prometheus reads the metrics of members."""

import os
import pwd
import stat
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.features.monitor.scrape_config import ClientFiles
from etcdpilot.files.atomic_writes import Owner, find_owner
from etcdpilot.model.advice import Advice, Command, Placeholder, Remedy
from etcdpilot.observing.certificates.issued_client_files import look_at_client
from etcdpilot.pki.client_options import ClientOptions
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients, issued_to
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.timer_folders import PROMETHEUS_HOME
from etcdpilot.workflows.pki.certificate_commands import issue_client

NAME = "prometheus"  # of the certificate, and of the user that Debian's package creates


def client_files(
    chosen: Cluster, directory: Path | None, owner: str | None, *, in_place: bool = False
) -> ClientFiles:
    """Issue the certificate, unless there is one that is valid for long enough.

    With certificates that somebody else makes, it is the one that etcdpilot itself uses.
    """
    state = StateFolder(chosen.state)
    if chosen.wanted.tls.issuer.copies_operator:
        own = (state.client_ca, state.operator_certificate, state.operator_key)
        return ClientFiles(*(str(path.absolute()) for path in own))
    before = next((each for each in reversed(issued_clients(state)) if each.name == NAME), None)
    if directory is None and before is not None and Path(before.directory).is_dir():
        directory = Path(before.directory)
    if directory is None:
        directory, owner = usual_place(chosen, owner)
        in_place = in_place or directory.is_relative_to(PROMETHEUS_HOME)
    options = ClientOptions(
        NAME,
        "",
        directory.absolute(),
        owner=find_owner(owner) if owner else None,
        names_user=False,  # so it is not a user of etcd, whatever rights are given later
        in_place=in_place or None,
        shares_key=is_for_group(directory),
    )
    if not is_usable(options, state):
        issue_client(chosen, options)
    return ClientFiles(str(options.trusted), str(options.certificate), str(options.key))


def is_usable(options: ClientOptions, state: StateFolder) -> bool:
    record = issued_to(state, NAME, options.directory)
    if record is None or not record.is_written or (options.in_place and not record.in_place):
        return False
    facts = look_at_client(record, state).facts
    is_valid = facts is not None and not facts.is_running_out(datetime.now(UTC))
    return is_valid and belongs_to(options.key, options.owner)


def usual_place(chosen: Cluster, owner: str | None) -> tuple[Path, str | None]:
    """Where Prometheus can read it, if it is installed here and this user may write there."""
    usual = PROMETHEUS_HOME / f"etcd-{chosen.wanted.name}"
    if os.geteuid() == 0 and PROMETHEUS_HOME.is_dir() and is_user(NAME):
        return usual, owner or NAME
    if is_for_group(usual) and os.access(usual, os.W_OK):
        return usual, owner
    return chosen.state / NAME, owner


def is_for_group(directory: Path) -> bool:
    """Tell whether it has the mode 2750: it gives new files to its group, which may only read."""
    return os.access(directory, os.X_OK) and stat.S_IMODE(directory.stat().st_mode) == 0o2750


def access_warning(chosen: Cluster, files: ClientFiles) -> Advice:
    """Say how Prometheus gets files that lie in the private state directory, if they do."""
    directory = Path(files.key).parent
    if not directory.is_relative_to(chosen.state.absolute()):
        return ""
    private = f"Only you can read the certificate in {directory}."
    if chosen.wanted.tls.issuer.copies_operator:
        return f"{private} Get one for Prometheus from your CA, and correct the paths."
    usual = PROMETHEUS_HOME / f"etcd-{chosen.wanted.name}"
    group = NAME if is_user(NAME) else Placeholder("GROUP")
    scrape = Command("monitor scrape --in-place", again=True).option("--certificates", usual)
    return Remedy(
        f"{private} For Prometheus on another machine, copy its files, and correct the paths. For one on this machine:",
        Command.shell("sudo install -d -m 2750 -o {} -g {} {}", os.geteuid(), group, usual),
        Command("pki forget {}", NAME).option("--out", directory),
        scrape.plus("> etcd-scrape.yml"),
        "Then give Prometheus that file in place of this output, which has the old paths.",
        "" if group == NAME else f"There is no user {NAME} here: GROUP is the group that runs it.",
    )


def is_user(name: str) -> bool:
    try:
        pwd.getpwnam(name)
    except KeyError:
        return False
    return True


def belongs_to(path: Path, owner: Owner | None) -> bool:
    return path.exists() and (owner is None or path.stat().st_uid == owner.user)
