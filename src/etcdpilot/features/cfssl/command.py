"""cfssl's commands with cfssl's flags: `-initca`, `-ca=ca.pem`, `-profile server`; two dashes work
as well.

The JSON goes to standard output, as cfssl's does, or with `--bare NAME` straight into the files of
`cfssljson -bare`.
"""

from __future__ import annotations

import functools
import json
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console.groups import Verbs
from etcdpilot.console.selecting.invocation import together
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean
from etcdpilot.features.cfssl.cfssl_errors import CfsslError, CommandFailed
from etcdpilot.files import user_files
from etcdpilot.files.secret_files import keep_out_of_git
from etcdpilot.files.user_files import UnreadableFile
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import CFSSL_JSON, PEM_FILE, InputKind

if TYPE_CHECKING:
    from etcdpilot.features.cfssl.issuance import CfsslSigner, Output

Command = Callable[..., Any]

_LEAF_USAGES = ["signing", "key encipherment"]

DEFAULTS: dict[str, dict[str, Any]] = {
    "config": {
        "signing": {
            "default": {"expiry": "168h"},
            "profiles": {
                "www": {"expiry": "8760h", "usages": [*_LEAF_USAGES, "server auth"]},
                "client": {"expiry": "8760h", "usages": [*_LEAF_USAGES, "client auth"]},
            },
        }
    },
    "csr": {
        "CN": "example.net",
        "hosts": ["example.net", "www.example.net"],
        "key": {"algo": "ecdsa", "size": 256},
        "names": [{"C": "US", "ST": "CA", "L": "San Francisco"}],
    },
}


def in_cfssls_words(command: Command) -> Command:
    """An error that cfssl has a code for is its JSON object on standard error, then what we know
    besides. Exit 1."""

    @functools.wraps(command)
    def wrapped(*arguments: Any, **options: Any) -> Any:
        try:
            return command(*arguments, **options)
        except CfsslError as error:
            click.echo(error.as_json(), err=True)
            for line in (error.why, shown(error.advice)):
                if line:
                    click.echo(f"  {clean(line)}", err=True)
            sys.exit(error.exit_code)

    return wrapped


def go_option(name: str, words: str = "", **settings: Any) -> Callable[[Command], Command]:
    """Declare an option with one dash or two. Unless `settings` differ, it takes a text."""
    settings.setdefault("default", False if settings.get("is_flag") else "")
    return click.option(f"-{name}", f"--{name}", help=words, **settings)


CA = together(
    go_option("ca", "CA certificate."),
    go_option("ca-key", "Key of the CA."),
    click.option(
        "--passphrase-file",
        type=click.Path(),
        default="",
        help="File with the passphrase of the CA's key.",
    ),
)
POLICY = together(
    go_option("config", "Signing configuration."),
    go_option("profile", "Profile in the signing configuration."),
)
HOSTNAME = go_option("hostname", "Hosts, separated by commas, instead of those in the request.")
BARE = go_option(
    "bare",
    "Write files whose names begin with NAME, instead of printing their contents.",
    metavar="NAME",
)
LOGLEVEL = go_option("loglevel", default=1, hidden=True, expose_value=False)


@click.command()
@go_option("initca", "Create a new CA. With -ca-key, it uses an existing key.", is_flag=True)
@go_option("renewca", "Renew the CA certificate with the same lifetime.", is_flag=True)
@together(CA, POLICY, HOSTNAME, BARE, LOGLEVEL)
@click.argument("request", default="")
@in_cfssls_words
def gencert(
    initca: bool, renewca: bool, hostname: str, bare: str, request: str, **signing: str
) -> None:
    """Create a key and a certificate from a JSON request. `-` reads standard input.

    \b
    etcdpilot pki gencert -initca ca-csr.json --bare ca
    etcdpilot pki gencert -ca=ca.pem -ca-key=ca-key.pem -config=ca-config.json \\
        -profile=server server.json --bare server
    """
    from etcdpilot.features.cfssl import issuance

    now, passphrase = datetime.now(UTC), read_passphrase(signing["passphrase_file"])
    ca, ca_key = signing["ca"], signing["ca_key"]
    if renewca:
        made = issuance.renew_authority(*read_pair(ca, ca_key), now, passphrase)
    elif initca:
        key = read(ca_key) if ca_key else None
        text, policy = read_argument(request, CFSSL_JSON), read_json(signing["config"])
        made = issuance.init_authority(
            text, now, key_pem=key, passphrase=passphrase, configuration=policy
        )
    else:
        text = read_argument(request, CFSSL_JSON)
        signer = load_signer(**signing)
        made = issuance.generate(text, signer, now, hostname=hostname)
    hand_out(made, bare)


@click.command()
@together(CA, POLICY, HOSTNAME, BARE, LOGLEVEL)
@go_option("csr", "File with the request.")
@click.argument("request", default="")
@click.argument("subject", default="")
@in_cfssls_words
def sign(hostname: str, bare: str, csr: str, request: str, subject: str, **signing: str) -> None:
    """Sign a certificate request in PEM. SUBJECT is a JSON file with names to use instead of those
    in the request."""
    from etcdpilot.features.cfssl import issuance

    text = read_argument(csr or request)
    signer = load_signer(**signing)
    made = issuance.sign(
        text, signer, datetime.now(UTC), hostname=hostname, subject_text=read_json(subject)
    )
    hand_out(made, bare)


@click.command()
@together(
    go_option("cert", "A certificate."), go_option("ca", "Certificate of the signer."), POLICY
)
@click.argument("file", default="")
@in_cfssls_words
def info(cert: str, ca: str, config: str, profile: str, file: str) -> None:
    """Print the contents of a certificate as JSON. With -ca, print the usages and the lifetime that
    this CA gives to new certificates."""
    from etcdpilot.features.cfssl import certinfo

    if ca:
        click.echo(certinfo.signer_info(read(ca), read_json(config), profile), nl=False)
    else:
        click.echo(certinfo.certificate_info(read_argument(cert or file)), nl=False)


@click.command()
@together(
    go_option("cert", "Certificate."),
    go_option("key", "Key of the certificate."),
    go_option("ca-bundle", "Trusted root certificates."),
    go_option("int-bundle", "Intermediate certificates."),
    go_option("flavor", hidden=True, expose_value=False),
    BARE,
    LOGLEVEL,
)
@in_cfssls_words
def bundle(cert: str, key: str, ca_bundle: str, int_bundle: str, bare: str) -> None:
    """Print a certificate and its chain up to a trusted root as JSON. --bare NAME writes
    NAME-bundle.pem."""
    from etcdpilot.features.cfssl import certinfo
    from etcdpilot.features.cfssl.issuance import OutputFile

    if not cert or not ca_bundle:
        raise CommandFailed(
            "Must specify the certificate with -cert and the trusted roots with -ca-bundle."
        )
    key_pem = read(key) if key else b""
    made = certinfo.bundle(
        read(cert), read(ca_bundle), read(int_bundle) if int_bundle else b"", key_pem=key_pem
    )
    if bare:
        write_files([OutputFile(f"{bare}-bundle.pem", 0o644, certinfo.bundle_pem(made))])
    else:
        click.echo(made, nl=False)


@click.command("print-defaults")
@click.argument("kind", default="list")
def print_defaults(kind: str) -> None:
    """Print an example of a signing configuration (config) or of a request (csr)."""

    click.echo(example_text(kind), nl=False)


def load_signer(
    ca: str, ca_key: str, passphrase_file: str, config: str, profile: str
) -> CfsslSigner:
    from etcdpilot.features.cfssl import issuance

    passphrase = read_passphrase(passphrase_file)
    return issuance.load_signer(*read_pair(ca, ca_key), read_json(config), profile, passphrase)


def hand_out(made: Output, bare: str) -> None:
    """Warnings to standard error; the rest as JSON, or into files."""
    for warning in made.warnings:
        click.secho(f"! {warning}", fg="yellow", err=True)
    if bare:
        write_files(made.files(bare))
    else:
        click.echo(made.as_json(), nl=False)


def write_files(files: Any) -> None:
    from etcdpilot.files.atomic_writes import write_private

    for file in files:
        try:
            if file.mode == 0o600:
                keep_out_of_git(Path(file.name))
            write_private(Path(file.name), file.content, file.mode)
        except OSError as error:
            raise CommandFailed(f"{file.name} cannot be written.", why=str(error)) from None


def read_pair(ca: str, ca_key: str) -> tuple[bytes, bytes]:
    if not ca:
        raise CommandFailed("need a CA certificate (provide one with -ca)")
    if not ca_key:
        raise CommandFailed("need a CA key (provide one with -ca-key)")
    return read(ca), read(ca_key)


def read_argument(name: str, kind: InputKind = PEM_FILE) -> bytes:
    if not name:
        raise CommandFailed(
            "not enough arguments are supplied",
            remedy="Pass the file of the request, or '-' for standard input.",
        )
    return read(name, kind)


def read_json(name: str) -> bytes | None:
    return read(name, CFSSL_JSON) if name else None


def read(name: str, kind: InputKind = PEM_FILE) -> bytes:
    with like_cfssl(name):
        if kind is CFSSL_JSON:
            return user_files.read_text(name, kind).encode()
        return user_files.read_bytes(name, kind)


@contextmanager
def like_cfssl(name: str) -> Iterator[None]:
    """With cfssl's exit code, and its words for a file that cannot be opened."""
    try:
        yield
    except UnreadableFile as error:
        raise CommandFailed(f"open {name}: {error.why[:-1].lower()}") from None
    except SpecError as error:
        raise CommandFailed(error.what, why=error.why, remedy=error.advice) from None


def read_passphrase(name: str) -> bytes | None:
    """From a file, $ETCDPILOT_CA_PASSPHRASE or $ETCDPILOT_PASSPHRASE, never from the command line,
    which every user of the machine can read."""
    if name:
        with like_cfssl("the file of --passphrase-file"):
            return user_files.read_secret(name)
    return (
        os.environb.get(b"ETCDPILOT_CA_PASSPHRASE")
        or os.environb.get(b"ETCDPILOT_PASSPHRASE")
        or None
    )


def add_to(group: Verbs) -> None:
    """Add these commands to `etcdpilot pki`."""
    group.add_section("Like cfssl", gencert, sign, info, bundle, print_defaults)


# `print-defaults`: a configuration and a request to begin with, as cfssl 1.2 prints them.


def example_text(kind: str) -> str:
    """The text for `config` or `csr`, or for `list` the names of the two; SpecError for another
    word."""
    if kind == "list":
        return "Default configurations are available for:\n" + "".join(
            f"\t{name}\n" for name in sorted(DEFAULTS)
        )
    if kind not in DEFAULTS:
        raise CommandFailed(
            f"There are no defaults for {kind!r}.",
            remedy=f"Use one of {', '.join(DEFAULTS)}.",
        )
    return json.dumps(DEFAULTS[kind], indent=4) + "\n\n"
