"""The links, commands and cluster files in the documentation are valid, and the reference is
complete."""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest
import yaml

import etcdpilot
from docs.generate.cluster_file_reference import section_name, section_places
from docs.generate.command_reference import all_commands, documented_options
from docs.generate.markdown import anchor, escape, table
from docs.generate.message_reference import codes_page, listed, wording_of
from docs.generate.reference import PAGE_WRITERS, write_reference
from docs.generate.texts import EXIT_CODES, VARIABLES
from etcdpilot import SyncClient
from etcdpilot.catalog.log_summary import LogSummary
from etcdpilot.catalog.lookup import MessageKind
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.resource import file_text
from etcdpilot.clusterfile.schema_document import json_schema
from etcdpilot.etcd.other_names import CLIENT
from etcdpilot.model import errors
from etcdpilot.model.codes.codes import EXPLANATIONS, PROMISES
from etcdpilot.model.spec.resources import ResourceName
from lab.support.paths import ROOT
from tests.support.command_blocks import CONTRIBUTORS_PAGES, blocks_of, headings_in, sections_of
from tests.unit.project.command_parser import problem
from tests.unit.project.documented_commands import commands_in

SOURCE = Path(etcdpilot.__file__).parent
GENERATED = [ROOT / "docs/reference" / name for name in PAGE_WRITERS]
FOR_USERS = [*ROOT.glob("*.md"), *sorted(set((ROOT / "docs").rglob("*.md")) - set(GENERATED))]
PAGES = [*FOR_USERS, *CONTRIBUTORS_PAGES]


def page_id(page: Path) -> str:
    return str(page.relative_to(ROOT))


def test_the_reference_is_up_to_date(tmp_path: Path) -> None:
    write_reference(tmp_path)
    for page in tmp_path.iterdir():
        written = (ROOT / "docs/reference" / page.name).read_text()
        assert page.read_text() == written, (
            "out of date; to generate it again, run: .venv/bin/python docs/conf.py"
        )


def anchors_of(page: Path) -> set[str]:
    return {anchor(title) for title in sections_of(page)}


def test_every_link_leads_to_a_file_and_a_heading_that_exist() -> None:
    dead = []
    readmes = [ROOT / folder / "README.md" for folder in ("bench", "lab", "tests")]
    for page in [*PAGES, *GENERATED, *readmes]:
        for path, heading in re.findall(r"\]\((?!https?:)([^)#]*)#?([^)]*)\)", page.read_text()):
            target = page.parent / path if path else page
            if not target.exists() or (heading and heading not in anchors_of(target)):
                dead.append(f"{page_id(page)}: {path}#{heading}")
    assert dead == []


def test_every_page_that_the_code_or_the_manual_names_exists() -> None:
    """The site has only the manual. So that names the pages for contributors, without a link."""
    files = [ROOT / "lab/README.md", *PAGES]
    for folder in ("src", "tests", "lab", "bench", "release"):
        files += (ROOT / folder).rglob("*.py")
    page = re.compile(r"(?:docs|contributing|decisions)/[\w/-]+\.md")
    named = {name for path in files for name in page.findall(path.read_text())}
    assert named and [name for name in named if not (ROOT / name).exists()] == []


def test_the_index_and_the_sidebar_have_every_page() -> None:
    index = (ROOT / "docs/README.md").read_text()
    sidebar = (ROOT / "docs/index.md").read_text().split()
    pages = [f"{page.parent.name}/{page.stem}" for page in (ROOT / "docs").glob("*/*.md")]
    assert pages and [page for page in pages if page not in sidebar] == []
    assert [page for page in pages if f"]({page}.md)" not in index] == []


def test_the_guide_for_contributors_links_to_each_of_their_pages() -> None:
    guide = (ROOT / "CONTRIBUTING.md").read_text()
    pages = [page_id(page) for page in CONTRIBUTORS_PAGES]
    assert pages and [page for page in pages if f"]({page})" not in guide] == []


@pytest.mark.parametrize("page", [page for page in PAGES if page.parent != ROOT], ids=page_id)
def test_no_heading_stands_twice_on_a_page(page: Path) -> None:
    """A link, or a test that types a section, would reach only one of the two."""
    headings = [match["title"] for match in headings_in(page.read_text())]
    assert [title for title in headings if headings.count(title) > 1] == []


def test_the_readme_installs_and_builds_as_the_tested_pages_do() -> None:
    install, _, build = blocks_of(ROOT / "README.md")
    assert install in blocks_of(ROOT / "docs/start/installation.md")
    tested = next(blocks_of(ROOT / "docs/deploy/hosts.md"))
    assert set(build.splitlines()) <= set(tested.splitlines())


def test_the_python_page_shows_the_tested_examples() -> None:
    shown = re.findall(
        r"<!-- (\w+\.py) -->\n```python\n(.*?)```",
        (ROOT / "docs/use/python.md").read_text(),
        re.S,
    )
    assert dict(shown) == {
        path.name: path.read_text() for path in (ROOT / "examples/python").glob("*.py")
    }


def test_every_method_on_the_page_about_python_etcd3_exists() -> None:
    """For each old method, the client either has a method of that name or suggests the new one."""
    page = sections_of(ROOT / "docs/use/python.md")["Coming from python-etcd3"]
    rows = re.findall(r"^\| (`.*?) \| (.*?) \|$", page, re.M)
    assert len(rows) > 10
    for old, new in rows:
        for name in re.findall(r"(?:`|client\.)([a-z_]+)[(`]", old):
            assert name in CLIENT or hasattr(SyncClient, name), name
        for name in re.findall(r"(?:`|client\.)([a-z_]+)[.(]", new):
            assert hasattr(SyncClient("localhost"), name), name


@pytest.mark.parametrize("page", FOR_USERS, ids=page_id)
def test_every_command_on_a_page_exists(page: Path) -> None:
    wrong = {command: problem(command.split(), whole=False) for command in commands_in(page)}
    assert {command: what for command, what in wrong.items() if what} == {}


COMPLETE: dict[str, Any] = {
    "name": "prod",
    "etcd": {"version": "3.5.37", "source": {"directory": "./etcd"}},
    "members": [{"name": "etcd-0", "host": "10.0.1.10"}],
}


def cluster_files() -> Iterator[str]:
    """The cluster files on the pages, complete or in part. If a block repeats a key, its lines are
    alternatives."""
    for page in FOR_USERS:
        for block in re.findall(r"```yaml\n(.*?)```", page.read_text(), re.DOTALL):
            keys = re.findall(r"^([a-z-]+):", block, re.MULTILINE)
            yield from block.splitlines() if len(keys) > len(set(keys)) else [block]


def test_every_excerpt_of_a_cluster_file_is_valid() -> None:
    parts = [part for part in map(yaml.safe_load, cluster_files()) if isinstance(part, dict)]
    assert len(parts) > 15
    for part in parts:
        if "spec" in part:  # of an EtcdCluster
            spec = {"members": 3, "etcd": {"version": "3.6.18"}, **part["spec"]}
            resource = {"metadata": {"uid": "1", "generation": 1}, "spec": spec}
            load(file_text(resource, ResourceName("default", "demo"), ""))
            continue
        whole = part if "access" in part else {**COMPLETE, **part}
        if "etcd" in part and "kubernetes" not in part.get("hosts", {}):
            whole["etcd"] = {**COMPLETE["etcd"], **part["etcd"]}
        load(yaml.safe_dump(whole))


def test_every_default_in_the_reference_is_the_real_default() -> None:
    schema = json_schema()
    places = section_places(schema)
    sections = {path: schema["$defs"][name] for name, path in places.items() if name}
    defaults = [
        (f"{path}.{key}", value["default"])
        for path, section in sections.items()
        for key, value in section["properties"].items()
        if "default" in value
    ]
    assert len(defaults) > 20
    for path, default in defaults:
        bare = whole_with(path.rpartition(".")[0], {})
        written = whole_with(path.rpartition(".")[0], {path.rpartition(".")[2]: default})
        assert load(bare) == load(written), path


def whole_with(path: str, keys: dict[str, object]) -> str:
    """A complete cluster file with these keys in one of its sections."""
    whole = copy.deepcopy(COMPLETE)
    if path.startswith("hosts.kubernetes"):
        del whole["etcd"]["source"]
        whole |= {"hosts": {"kind": "kubernetes", "kubernetes": {"namespace": "a"}}, "members": 1}
    if path == "members":
        whole["members"][0].update(keys)
    else:
        section = whole
        for part in path.split("."):
            section = section.setdefault(part, {})
        section.update(keys)
    return yaml.safe_dump(whole)


def test_every_environment_variable_is_documented() -> None:
    pattern = re.compile(
        r"\b(?:ETCDPILOT_[A-Z0-9_]+|AWS_[A-Z0-9_]+|XDG_[A-Z_]+|NO_COLOR|SSL_CERT_FILE"
        r"|GOOGLE_APPLICATION_CREDENTIALS|AZURE_STORAGE_CONNECTION_STRING)\b"
    )
    read = {name for path in SOURCE.rglob("*.py") for name in pattern.findall(path.read_text())}
    assert read == set(VARIABLES)


def test_every_exit_code_is_documented() -> None:
    codes = {
        each.exit_code
        for each in vars(errors).values()
        if isinstance(each, type) and issubclass(each, errors.EtcdpilotError)
    }
    assert codes | {0, 124, 130, 141} == set(EXIT_CODES)


def test_every_command_and_option_has_a_description() -> None:
    bare = [name for name, command, _ in all_commands() if not command.help and name != "etcdpilot"]
    bare += [
        f"{name} {option.opts[0]}"
        for name, command, _ in all_commands()
        for option in documented_options(command)
        if not option.help
    ]
    assert bare == []


def options_in(section: str) -> dict[str, str]:
    """Read a table of options: the meaning of each long flag."""
    rows = re.findall(r"^\| `[^`]*?(--[\w-]+)[^`]*` \| (.*) \|$", section, re.MULTILINE)
    return {flag: meaning.replace("\\|", "|") for flag, meaning in rows}


def test_the_section_of_a_command_leads_to_exactly_its_options() -> None:
    sections = sections_of(ROOT / "docs/reference/commands.md")
    for name, command, context in all_commands():
        if isinstance(command, click.Group):
            continue
        named = dict(re.findall(r"^- \[(\w+ options)\]\S+ (.*)", sections[name], re.MULTILINE))
        shown = {}
        for title in {"Common options", *named}:
            for flag, meaning in options_in(sections[title]).items():
                if title not in named or f"`{flag}`" in named[title]:
                    shown[flag] = meaning
        shown |= options_in(sections[name])
        real = {
            max(option.opts, key=len): escape(option.get_help_record(context)[1])
            for option in documented_options(command)
        }
        assert shown.keys() == real.keys(), name
        # Only `etcdpilot --help` has the default of --state.
        assert [flag for flag in real if not shown[flag].startswith(real[flag])] == [], name


def test_the_reference_names_every_key_of_the_cluster_file_in_its_section() -> None:
    schema = json_schema()
    places = section_places(schema)
    sections = sections_of(ROOT / "docs/reference/cluster-file.md")
    for name, section in {"": schema, **schema["$defs"]}.items():
        text = sections[places[name] or "Top level"]
        assert [key for key in section["properties"] if f"`{key}`" not in text] == [], name


def test_every_key_of_the_cluster_file_has_a_description() -> None:
    schema = json_schema()
    sections = {"": schema, **schema["$defs"]}
    bare = [
        f"{name}.{key}"
        for name, section in sections.items()
        for key, value in section["properties"].items()
        if not value.get("description") and not section_name(value)
    ]
    assert bare == []


def test_every_code_in_a_message_is_explained() -> None:
    explained = re.findall(r"^### (\S+):", codes_page(), re.MULTILINE)
    assert explained == [name for name, each in EXPLANATIONS.items() if each.todo]


@pytest.mark.parametrize("kind", [MessageKind.FAILURE, MessageKind.WARNING, MessageKind.CLIENT])
def test_explain_has_the_advice_for_each_message_as_the_page_prints_it(kind: MessageKind) -> None:
    page = (ROOT / "docs/reference/codes.md").read_text()
    assert listed(kind)
    for entry in listed(kind):
        wording = wording_of(entry)
        assert f"| `{wording}` |" in page
        explained = LogSummary([wording], is_message=True).ordered()
        assert [each.entry.todo for each in explained] == [entry.todo], wording


@pytest.mark.parametrize("page", ["docs/reference/promises.md", "contributing/promises.md"])
def test_every_promise_is_documented(page: str) -> None:
    assert set(re.findall(r"\bI\d+\b", (ROOT / page).read_text())) == set(PROMISES)


def test_every_test_that_checks_a_promise_exists() -> None:
    tests = "\n".join(path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    named = re.findall(r"`(test_\w+)`", (ROOT / "contributing/promises.md").read_text())
    assert named and [name for name in named if f"def {name}(" not in tests] == []


def test_a_table_is_written_as_markdown() -> None:
    assert table(("A", "B"), [("1", "2|3")]) == "| A | B |\n| --- | --- |\n| 1 | 2\\|3 |"
