"""The parsers, each with its samples and the errors that are its own."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import permutations
from random import Random

from etcdpilot.clusterfile.load import load
from etcdpilot.features.lint.command import findings_as_text
from etcdpilot.files import user_files
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs import pem
from etcdpilot.libs.certificate_dates import periods
from etcdpilot.libs.gotemplate import Limits, Template, TemplateError, string_map, strings
from etcdpilot.libs.kubernetes import read_stored, without_secrets
from etcdpilot.libs.pem_text import PemError
from etcdpilot.libs.salvage.results import Unsalvageable
from etcdpilot.libs.systemd_files import ServiceUnit, file_variables
from etcdpilot.lint.checked_releases import EVERY_LINE
from etcdpilot.lint.etcd_starts import read
from etcdpilot.lint.linter import correct_texts, findings_in
from etcdpilot.lint.texts import Document
from etcdpilot.lint.unparsed_lines import unchecked
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.observing.installed.launches import Launch
from etcdpilot.observing.installed.wrappers import unwrap
from etcdpilot.rendering.process_options import configured_options
from lab.generators.fuzz import data_files
from lab.generators.fuzz.mutating import mutated_bytes, mutated_text
from lab.support.oracle.gotemplate import table
from lab.support.paths import ROOT
from lab.support.samples.lint_samples import SAMPLES
from lab.support.samples.saved_forms import as_der, blocks_of

DATA = ROOT / "tests" / "data"


@dataclass(frozen=True)
class Target:
    """`weight`: how many runs it gets for each run of the slowest."""

    samples: Callable[[], Sequence[bytes]]
    parse: Callable[[bytes], object]
    errors: tuple[type[Exception], ...] = ()
    mutated: Callable[[Random, Sequence[bytes]], bytes] = mutated_text
    weight: int = 1

    def input(self, seed):
        return self.mutated(Random(seed), self.samples())

    def run(self, seed):
        """Whether it ended in a result. Raises what is not its own error."""
        data = self.input(seed)
        try:
            self.parse(data)
        except self.errors:
            return False
        return True


def lint(name, data):
    document = Document(name, user_files.as_text(data, name), data)
    texts = read([document])
    found = findings_in(texts, EVERY_LINE)
    unchecked(texts, found, [name])
    for finding in found:
        for place in (finding.place, *(edit.place for edit in finding.edits)):
            assert 0 <= place.start <= place.end <= len(document.text) + 1, finding
    findings_as_text(found, [(document, *correct_texts(texts, found, EVERY_LINE))], fix=False)


@cache
def lint_samples(*suffixes):
    own = [text.encode() for name, text in SAMPLES.values() if name.endswith(suffixes)]
    paths = sorted(path for path in (DATA / "cfssl").rglob("*") if path.name.endswith(suffixes))
    return own + [path.read_bytes() for path in paths]


def of_lint(name, *suffixes):
    return Target(partial(lint_samples, *suffixes), partial(lint, name), (EtcdpilotError,))


def follow(words, variables):
    without_files = LocalMachine("/dev/null")
    launch = unwrap(without_files, Launch(tuple(words), variables))
    return launch and launch.options


def read_unit(data):
    variables = file_variables(data.decode())
    options = follow(ServiceUnit([data.decode()]).command(variables), variables)
    if options and "config-file" in options:
        configured_options(data.decode())


@cache
def templates():
    texts = [case.template.encode(errors="replace") for case in table.read()]
    return [text for text in texts if len(text) < 300]


def render(data):
    values = string_map({"s": "héllo", "l": strings(["a", "b"]), "i": 7, "f": 1.5, "o": True})
    Template.parse("t", data.decode()).render(values, Limits(steps=1000, characters=100_000))


@cache
def stored_objects():
    lines = map(json.loads, (DATA / "kubernetes" / "objects.jsonl").read_text().splitlines())
    return [base64.b64decode(x[form]) for x in lines for form in ("stored", "cbor") if form in x]


def decode_object(data):
    if (found := read_stored(data)) is not None:
        json.dumps(without_secrets(found).body)


@cache
def cluster_files():
    return [path.read_bytes() for path in sorted((ROOT / "examples").glob("*.yaml"))]


@cache
def chains():
    """Two CAs and a leaf, in every order."""
    texts = (DATA / "saved_chain.pem").read_bytes()
    return [b"".join(order) for order in permutations(blocks_of(texts))]


def read_chain(data):
    assert pem.certificates(pem.certificates(data)) == pem.certificates(data)
    periods(data)


DATABASES, LOGS = (lambda: [data_files.sample("db")]), (lambda: [data_files.sample("wal")])
TARGETS = {
    "units": of_lint("etcd.service", ".service", ".service.j2", "override.conf"),
    "shell": of_lint("start.sh", ".sh"),
    "environment files": of_lint("etcd.env", ".env", ".env.j2"),
    "manifests and Compose files": of_lint("etcd.yaml", ".yaml", ".yml"),
    "requests for cfssl": of_lint("server.json", ".json"),
    "Markdown": of_lint("guide.md", ".md"),
    "units on hosts": Target(
        partial(lint_samples, ".service"),
        read_unit,
        (ValueError,),
        weight=3,
    ),
    "scripts on hosts": Target(
        partial(lint_samples, ".sh"),
        lambda data: follow(("sh", "-c", data.decode()), {}),
        (ValueError,),
    ),
    "cluster files": Target(cluster_files, lambda data: load(data.decode()), (EtcdpilotError,)),
    "Go templates": Target(templates, render, (TemplateError,), weight=10),
    "Kubernetes objects": Target(stored_objects, decode_object, (), mutated_bytes, 5),
    "bbolt": Target(DATABASES, data_files.verify_database, (), data_files.mutated_pages, 2),
    "bbolt for salvage": Target(
        DATABASES, data_files.salvage_database, (Unsalvageable,), data_files.mutated_pages
    ),
    "WAL frames": Target(LOGS, data_files.read_wal, (Unsalvageable,), mutated_bytes),
    "WAL entries": Target(LOGS, data_files.read_wal, (Unsalvageable,), data_files.mutated_records),
    "PEM": Target(chains, read_chain, (PemError,), weight=2),
    "DER": Target(lambda: list(map(as_der, chains())), read_chain, (PemError,), mutated_bytes, 2),
}
