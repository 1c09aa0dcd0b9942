"""The code matches ARCHITECTURE.md, each feature can be deleted, and a command imports only the
packages that it needs."""

from __future__ import annotations

import ast
import functools
import importlib
import re
import shutil
import subprocess
import sys
import typing
from collections import Counter
from pathlib import Path

import click
import grimp
import pytest
from click.testing import CliRunner

import etcdpilot
from etcdpilot.cli.main import VERBS, unlisted
from etcdpilot.model.steps.steps import Step
from lab.support.extent import LONG
from lab.support.paths import ROOT
from tests.unit.project.command_parser import modules

PACKAGE = Path(etcdpilot.__file__).parent
PAGES = ("ARCHITECTURE.md", "contributing/where-things-are.md")
ARCHITECTURE = "".join((ROOT / page).read_text() for page in PAGES)


def test_the_architecture_names_every_package():
    named = set(re.findall(r"^\| `(\w+)/` \|", ARCHITECTURE, re.MULTILINE))
    assert named == {path.parent.name for path in PACKAGE.glob("*/__init__.py")}


def test_every_file_that_the_architecture_names_exists():
    named = re.findall(r"`((?:\w+/)+\w+\.(?:py|md))`", ARCHITECTURE)
    assert len(named) > 20
    for path in named:
        assert (PACKAGE / path).exists() or (ROOT / path).exists(), path


def test_no_two_files_share_a_name():
    """Only commands do, whose files are found by their names."""
    files = (path for path in PACKAGE.rglob("*.py") if not path.is_relative_to(PACKAGE / "cli"))
    names = Counter(path.stem for path in files)
    assert {name for name, count in names.items() if count > 1} == {"__init__", "command"}


def test_the_code_of_the_worked_change_is_in_the_files_that_it_names():
    blocks = re.findall(
        r"`([\w/]+\.py)`[^`]*(?:`RULES`[^`]*)?```python\n(.*?)```", ARCHITECTURE, re.S
    )
    assert len(blocks) == 2
    for path, code in blocks:
        source = ((ROOT if path.startswith("tests/") else PACKAGE) / path).read_text()
        lines = {line.strip() for line in source.splitlines()}
        assert {line.strip() for line in code.splitlines()} - {"..."} <= lines, path


def named_in_architecture() -> list[str]:
    dotted = re.findall(r"`((?:\w+\.)+\w+)`", ARCHITECTURE)
    return sorted(
        {name for name in dotted if not name.endswith((".py", ".md", ".toml", ".yaml", ".json"))}
    )


@pytest.mark.parametrize("name", named_in_architecture())
def test_every_function_that_the_architecture_names_exists(name: str):
    """`name` is `package.module.thing` or `package.thing`."""
    module, _, thing = f"etcdpilot.{name}".rpartition(".")
    assert hasattr(importlib.import_module(module), thing), f"{name} is named in ARCHITECTURE.md"


def test_the_architecture_names_functions():
    assert len(named_in_architecture()) >= 8


FEATURES = sorted(path.parent.name for path in (PACKAGE / "features").glob("*/__init__.py"))


# `make check` already refuses imports of features, so a few of them are enough here. With
# ETCDPILOT_LONG=1, the test deletes each of them.
@pytest.mark.parametrize("feature", FEATURES[:: 1 if LONG else 8])
def test_etcdpilot_works_without_any_single_feature(feature: str, tmp_path: Path):
    """The test deletes the folder of the feature and its line in cli/main.py. All other modules can
    still be imported, and all other commands show their help."""
    package = tmp_path / "etcdpilot"
    shutil.copytree(PACKAGE, package)
    shutil.rmtree(package / "features" / feature)
    commands = package / "cli" / "main.py"
    text = re.sub(
        rf'^ +"\w+": \(\s*"features\.{feature}\.command",.*?\),\n',
        "",
        commands.read_text(),
        flags=re.M | re.S,
    )
    commands.write_text(text)
    assert f"features.{feature}." not in text
    program = (
        "import importlib, pkgutil, etcdpilot\n"
        "for each in pkgutil.walk_packages(etcdpilot.__path__, 'etcdpilot.'):\n"
        "    if not each.name.endswith('__main__'): importlib.import_module(each.name)\n"
        "from click.testing import CliRunner\nfrom etcdpilot.cli.main import VERBS, main\n"
        "for verb in VERBS: assert CliRunner().invoke(main, [verb, '--help']).exit_code == 0, verb\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr


def test_every_command_has_help():
    for verb, (module, line) in VERBS.items():
        command = getattr(importlib.import_module(f"etcdpilot.{module}"), verb)
        assert command.help, verb
        assert line.endswith("."), verb


def test_every_file_in_cli_is_named_after_its_command():
    """A subcommand is in the file of its group, or in its own file in the folder of the group."""
    files = {"cli", "cli.main"}
    for verb, (module, _) in (VERBS | unlisted()).items():
        if module.startswith("features."):
            continue
        assert module == f"cli.{verb}"
        files.add(module)
        command = getattr(importlib.import_module(f"etcdpilot.{module}"), verb)
        for word in command.list_commands(None) if isinstance(command, click.Group) else ():
            home = command.get_command(None, word).callback.__module__.removeprefix("etcdpilot.")
            if home.startswith("cli."):
                assert home.rstrip("_") in (module, f"{module}.{word.replace('-', '_')}"), word
                files.add(home)
    for path in (PACKAGE / "cli").rglob("*.py"):
        module = ".".join(path.relative_to(PACKAGE).with_suffix("").parts)
        assert module.removesuffix(".__init__") in files, f"{path} has no command"


NEW_COMMAND = '''
import click

@click.command()
def hello():
    """Greet the reader."""
    click.echo("Hello.")
'''


@pytest.mark.parametrize("group", [[], ["check"]], ids=["alone", "in a group"])
def test_a_new_command_takes_one_file(tmp_path, group):
    def run(*words):
        command = [sys.executable, "-m", "etcdpilot", *words]
        return subprocess.check_output(command, cwd=tmp_path, text=True)

    copy = tmp_path / "etcdpilot"
    shutil.copytree(PACKAGE / "cli", copy / "cli")
    for each in PACKAGE.iterdir():
        if each.name not in ("cli", "__pycache__"):
            (copy / each.name).symlink_to(each)
    copy.joinpath("cli", *group, "hello.py").write_text(NEW_COMMAND)
    assert run(*group, "hello") == "Hello.\n"
    assert re.search(r"hello +Greet the reader\.", run("help", *group))


def test_every_file_in_applying_is_reached_from_the_steps():
    """What a command does outside a plan belongs in workflows/."""
    graph = grimp.build_graph("etcdpilot", cache_dir=None)
    entries = {"etcdpilot.applying.engine", "etcdpilot.applying.executor"}
    reached = entries.union(*map(graph.find_upstream_modules, entries))
    assert graph.find_children("etcdpilot.applying") - reached == set()


def test_no_line_of_help_is_truncated():
    for verb, (module, _) in VERBS.items():
        command = getattr(importlib.import_module(f"etcdpilot.{module}"), verb)
        if isinstance(command, click.Group):
            shown = CliRunner().invoke(command, ["--help"]).output
            assert command.list_commands(None), verb
            assert "..." not in shown.replace("[ARGS]...", ""), verb


HEAVY = (
    "grpc",
    "asyncssh",
    "pydantic",
    "cryptography",
    "yaml",
    "ruamel",
    "dns",
    "rich",
    "asyncio",
    "google.protobuf",
)


@pytest.mark.parametrize("words", [["--help"], ["version"]], ids=" ".join)
def test_help_and_version_import_nothing_heavy(words: list[str]):
    assert heavy_after(*words) == []


def test_changes_of_a_local_cluster_import_nothing_for_ssh():
    loading = "import sys, etcdpilot.cli.up, etcdpilot.applying.executor"
    subprocess.run(
        [sys.executable, "-c", f"{loading}; sys.exit('asyncssh' in sys.modules)"], check=True
    )


@pytest.mark.parametrize(
    ("module", "libraries"),
    [
        ("console.restore_run", {"pydantic", "cryptography.x509"}),
        ("workflows.members.member_edits", {"cryptography.x509"}),
        ("applying.executor", {"cryptography.x509"}),
    ],
)
def test_a_recovery_imports_heavy_libraries_only_when_it_uses_them(module, libraries):
    program = f"import sys, etcdpilot.{module}; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert libraries.isdisjoint(loaded)


def heavy_after(*words: str) -> list[str]:
    program = (
        "import sys\nfrom etcdpilot.cli import main\n"
        f"try: main.main({words!r}, standalone_mode=False)\nexcept SystemExit: pass\n"
        f"print([name for name in {HEAVY!r} if name in sys.modules], file=sys.stderr)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    return list(eval(done.stderr.splitlines()[-1]))  # noqa: S307 - a list that the line above printed


def test_no_test_asserts_a_raft_term():
    """A member without a quorum starts elections and increases the term, so its value cannot be
    predicted."""
    for path in (ROOT / "tests").rglob("*.py"):
        if path != Path(__file__):
            assert not re.search(r"raft_term.*==|RAFT TERM.*==", path.read_text()), path


def test_the_first_steps_of_a_new_cluster_do_not_wait_for_the_import_of_grpc():
    """It is imported while the members start."""
    modules = "etcdpilot.workflows.change.execute, etcdpilot.applying.executor"
    program = f"import sys, {modules}; sys.exit('grpc' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)


@functools.cache
def calls_in_source() -> list[tuple[str, str, ast.Call]]:
    """Each with its file, and the name of what it calls."""
    return [
        (file, getattr(node.func, "attr", None) or getattr(node.func, "id", ""), node)
        for file, tree in modules().items()
        for node in ast.walk(tree)
        if isinstance(node, ast.Call)
    ]


def test_only_plan_of_makes_a_plan_or_decides_on_its_steps():
    """Saved plans are only compared: their steps are read, or their secrets are left out."""
    making, changing = set(), set()
    for file, called, call in calls_in_source():
        if called == "Plan" or (called == "decode" and "Plan" in map(ast.unparse, call.args)):
            making.add(Path(file).name)
        if called == "replace" and any(each.arg == "steps" for each in call.keywords):
            changing.add(Path(file).name)
    assert making == {"general_checks.py", "saved_plans.py"}
    assert changing == {"general_checks.py", "saved_plans.py", "guard_files.py"}


def test_kinds_of_steps_are_grouped_only_by_their_traits():
    """A list of classes would not be completed when a step is added."""
    kinds = {kind.__name__ for kind in typing.get_args(Step)}
    for file, tree in modules().items():
        path = PACKAGE / file
        if path.name.endswith("steps.py") or "Upkeep = " in path.read_text():
            continue  # they define the closed set
        for node in ast.walk(tree):
            if isinstance(node, ast.Assign):
                group = node.value
            elif isinstance(node, ast.Call) and getattr(node.func, "id", "") == "isinstance":
                group = node.args[1]
            else:
                continue
            if isinstance(group, ast.Tuple | ast.BinOp):
                named = set(re.split(r"[(), |]+", ast.unparse(group)))
                listed = named & kinds if named - {""} <= kinds else ()
                assert len(listed) < 2, f"{path}:{node.lineno}"


def test_only_one_module_knows_how_the_role_of_a_member_is_written():
    """Others could find the suffix by giving an empty name, or by reading a text that is not
    stored."""
    for path in PACKAGE.rglob("*.py"):
        if path.name != "member_refs.py":
            written = r"""[}"'] ?\((old|before)\)|former \{.*\} on \{|MemberRole\.\w+\.value"""
            assert not re.search(written, path.read_text()), path
    readers = set()
    for file, called, call in calls_in_source():
        if called in ("retired", "earlier", "MemberRef") and Path(file).name != "member_refs.py":
            assert not isinstance(call.args[0], ast.Constant), file
        if called == "read_member":
            readers.add(Path(file).name)
    assert readers <= {"json_values.py", "marker.py"}


def test_only_the_cluster_file_knows_which_source_of_certificates_a_cluster_has():
    """Of the planners, only the checks of the user's files ask for these files."""
    for path in PACKAGE.rglob("*.py"):
        place, text = path.relative_to(PACKAGE).parts, path.read_text()
        if place[0] == "clusterfile" or path.name == "issuers.py":
            continue
        assert not re.search(
            r"\b(own|given|installed)_issuer\b|\bIssuer\(|tls\.issuer [=!]=", text
        ), path
        if place[0] in ("planning", "diagnosing") and path.name != "given.py":
            assert not re.search(r"\.provided_(files|authority)", text), path


def test_no_two_classes_have_the_same_name():
    """A search for the name finds one class, and the codec tags stored values with it."""
    names = Counter(
        node.name
        for tree in modules().values()
        for node in tree.body
        if isinstance(node, ast.ClassDef)
    )
    assert [name for name, times in names.items() if times > 1] == []


def test_nothing_imports_a_test_file():
    for folder in ("tests", "lab", "bench"):
        for path in (ROOT / folder).rglob("*.py"):
            assert not re.search(r"^ *(from|import) tests\b.*\btest_", path.read_text(), re.M), path


def test_each_generator_has_the_name_of_its_command():
    names = [path.parent.name for path in ROOT.glob("lab/generators/*/__init__.py")]
    assert names
    for name in names:
        command = ROOT / "lab/bin" / name.replace("_", "-")
        assert f"from lab.generators.{name}.command import" in command.read_text()


def test_no_unit_test_leaves_itself_out_of_the_quick_tests():
    """CI would never run it. `make durations` takes a slow file out of `make test`."""
    for path in (ROOT / "tests/unit").rglob("*.py"):
        assert not re.search(r"skipif\(\s*QUICK", path.read_text()), path
