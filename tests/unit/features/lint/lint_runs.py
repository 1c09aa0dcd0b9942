"""Runs `lint` on texts."""

from __future__ import annotations

from collections.abc import Sequence

from click.testing import CliRunner, Result

from etcdpilot.cli.main import main
from etcdpilot.lint.checked_releases import EVERY_LINE, Releases
from etcdpilot.lint.etcd_starts import read
from etcdpilot.lint.linter import correct_texts, findings_in
from etcdpilot.lint.texts import Document, LintFinding
from etcdpilot.model.etcd.versions import Version


def check(documents: Sequence[Document], releases: Releases) -> list[LintFinding]:
    return findings_in(read(documents), releases)


def correct(documents: Sequence[Document], releases: Releases) -> list[Document]:
    """The texts with all corrections. A correction can show the next mistake, so it is repeated.
    Raises UnsafeCorrection if something else would change."""
    texts = read(documents)
    return correct_texts(texts, findings_in(texts, releases), releases)


def found_in(text: str, name: str = "etcd.service", *, release: str = "") -> list[LintFinding]:
    releases = (Version.parse(release),) if release else EVERY_LINE
    return check([Document(name, text)], releases)


def corrected(text: str, name: str = "etcd.service", *, release: str = "") -> str:
    releases = (Version.parse(release),) if release else EVERY_LINE
    return with_suggestions([Document(name, text)], releases)[0].text


def with_suggestions(documents, releases):
    return correct_texts(read(documents), check(documents, releases), releases, with_guesses=True)


def run(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["lint", *arguments])
