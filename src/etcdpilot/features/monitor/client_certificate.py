"""The client certificate with which Prometheus reads the metrics of members."""

import os
import pwd
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.applying.client_files import issued_certificate
from etcdpilot.features.monitor.scrape_config import ClientFiles
from etcdpilot.files.atomic_writes import Owner, find_owner
from etcdpilot.pki.client_options import ClientOptions
from etcdpilot.planning.checks.certificates import is_running_out
from etcdpilot.state.clients import issued_clients, issued_to
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.pki.certificates import issue_client

NAME = "prometheus"  # of the certificate, and of the user that Debian's package creates
HOME = Path("/etc/prometheus")


def client_files(chosen: SelectedCluster, directory: Path | None, owner: str | None) -> ClientFiles:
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
    before = issued_to(state, NAME, directory)
    options = ClientOptions(
        NAME,
        "",
        directory.absolute(),
        owner=find_owner(owner) if owner else None,
        names_user=False,  # so it is not a user of etcd, whatever rights are given later
    )
    facts = issued_certificate(before, options.certificate)
    kept = facts is not None and not is_running_out(facts, datetime.now(UTC))
    if not kept or not belongs_to(options.key, options.owner):
        issue_client(chosen, options)
    return ClientFiles(str(options.trusted), str(options.certificate), str(options.key))


def usual_place(chosen: SelectedCluster, owner: str | None) -> tuple[Path, str | None]:
    """Where Prometheus can read it, if it is installed here and this user may write there."""
    if os.geteuid() == 0 and HOME.is_dir() and is_user(NAME):
        return HOME / f"etcd-{chosen.wanted.name}", owner or NAME
    return chosen.state / NAME, owner


def is_user(name: str) -> bool:
    try:
        pwd.getpwnam(name)
    except KeyError:
        return False
    return True


def belongs_to(path: Path, owner: Owner | None) -> bool:
    return path.exists() and (owner is None or path.stat().st_uid == owner.user)
