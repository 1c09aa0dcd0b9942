"""Exports and imports the state directory, and makes the key for its copies in backups."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.files.secret_files import create_secret
from etcdpilot.files.user_files import read_bytes, read_password, read_text
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import DECRYPTION_KEY, STATE_EXPORT
from etcdpilot.state import sealed_copy
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import export_state, import_state, opened_export, version_digest
from etcdpilot.state.lock import locked
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import FRESH_IMPORT, IDENTITY
from etcdpilot.workflows.context.cluster import Cluster, need_credentials
from etcdpilot.workflows.context.dry_run import end_if_dry

SHORTEST = 16


def long_enough(said: str) -> str:
    """The public key lets others test guesses."""
    if len(said) < SHORTEST:
        raise SpecError(
            f"The passphrase has fewer than {SHORTEST} characters.",
            remedy="Choose a longer one, such as five random words.",
        )
    return said


def export_to(chosen: Cluster, path: Path, passphrase: Callable[[], str]) -> None:
    if path.exists():
        raise SpecError(
            f"{path} is already there.",
            remedy="Choose another file name. Exports are never overwritten.",
        )
    need_credentials(chosen, "state export")
    end_if_dry(f"Would write the encrypted state of {chosen.wanted.name} to {path}.")
    write_for_user(path, export_state(StateFolder(chosen.state), passphrase()))


def write_for_user(path: Path, secret: bytes) -> None:
    """Write a new file that Git ignores. An existing one is never replaced."""
    with writing_for_user(path):
        create_secret(path, secret)


@contextmanager
def writing_for_user(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise SpecError(f"{path} cannot be written.", why=f"{error.strerror}.") from error


def import_from(chosen: Cluster, source: str, passphrase: Callable[[], str]) -> Path | None:
    """Returns where the earlier files are now, if there were any."""
    if Path(source).is_dir():
        from etcdpilot.state.last_copy import read_set_aside
        from etcdpilot.workflows.context.shared_places import own_keys

        files = read_set_aside(Path(source), own_keys())
    else:
        sealed = read_bytes(Path(source), STATE_EXPORT)
        files = opened_export(sealed, passphrase(), source)
    end_if_dry(f"Would import {source} into {chosen.places.whole}.")
    with locked(StateFolder(chosen.state), "state import", datetime.now(UTC)) as state:
        if state.read(file_record(IDENTITY.name)) is None:
            state.note(FRESH_IMPORT, version_digest(files))
        return import_state(state, chosen.wanted.name, files, source)


def new_recovery_key(path: Path | None, passphrase: Callable[[], str]) -> str:
    """Write the private key to `path`, or else derive it from a passphrase. Returns the public
    key."""
    if path is None:
        return sealed_copy.key_of_passphrase(long_enough(passphrase()))[1]
    if path.exists():
        raise SpecError(f"{path} is already there.", remedy="Choose another file name.")
    end_if_dry(f"Would write a new private key to {path}.")
    private, public = sealed_copy.new_key()
    write_for_user(path, private.encode())
    return public


def recovery_key(public: str, key: str | None, passphrase: Callable[[], str]) -> str:
    """Return the private key from the file `key` or the passphrase. SpecError for a wrong one."""
    if not public:
        raise SpecError(
            "The cluster file has no recovery key, so the backups contain no copy of the state directory.",
            remedy=Remedy(
                f"If you have a file that {mention('state export')} wrote:",
                Command("state import FILE"),
                "To take over with the state that is here:",
                Command("state take-over --this-copy"),
            ),
        )
    if sealed_copy.needs_passphrase(public):
        return sealed_copy.private_key_for(public, passphrase())
    if key is None:
        raise SpecError(
            "The private recovery key is missing.",
            remedy=Remedy(
                "Name its file:", Command("state take-over --decrypt-with FILE", again=True)
            ),
        )
    if not sealed_copy.is_for_age(public):
        return sealed_copy.private_key_for(public, read_password(Path(key)).strip())
    from etcdpilot.libs.envelope.age_keys import identities_in

    text = read_text(Path(key), DECRYPTION_KEY)
    try:
        identities_in(text)
    except ValueError as error:
        raise SpecError(f"{key} is not a recovery key.", why=str(error)) from None
    return text  # it may be a former key, for which the copies were made
