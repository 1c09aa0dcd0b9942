"""Programs that etcdpilot starts get no secret that they do not need."""

import ast
import re
from pathlib import Path

import pytest

import etcdpilot
from etcdpilot.backups.providers import PROVIDERS
from etcdpilot.features.confd import resource_update
from etcdpilot.files import environment
from etcdpilot.hosts.consumer_host import RUN_LINE, ThisMachine
from etcdpilot.hosts.local_host import member_environment

SOURCE = Path(etcdpilot.__file__).parent
STARTS = re.compile(
    r"subprocess\.(run|call|check_call|check_output|getoutput|getstatusoutput)|(\w+\.)?Popen"
    r"|.*subprocess_(exec|shell)|os\.(exec\w+|spawn\w+|posix_spawnp?|system|popen)|pty\.spawn"
)
FILTERS = {"child_environment", "user_command_environment"}
FILTERS |= {"member_environment", "own_environment"}  # they call the first
STARTS_ETCDPILOT = {"console/changing/as_root.py", "features/operator/workers.py"}
OF_USER = {
    **{name: "marked" for each in PROVIDERS.values() for name in each.secrets},
    **dict.fromkeys(("ETCDCTL_PASSWORD", "ETCDCTL_USER", "VAULT_TOKEN", "PGPASSWORD"), "marked"),
    "https_proxy": "http://jo:marked@proxy.invalid",
    "DEPLOY": "-----BEGIN PRIVATE KEY----- marked",
}


def unfiltered_starts(text: str) -> list[int]:
    """Return the lines that start a program with an environment that no filter has made."""
    nodes, lines = list(ast.walk(ast.parse(text))), []
    filtered = set(FILTERS)
    for node in nodes:
        if isinstance(node, ast.Assign) and names_in(node.value) & FILTERS:
            filtered |= names_in(node.targets[0])
        if isinstance(node, ast.ImportFrom) and node.module in ("subprocess", "os"):
            hidden = (f"{node.module}.{each.name}" for each in node.names if each.name != "Popen")
            lines += [node.lineno] if any(map(STARTS.fullmatch, hidden)) else []
    for call in (node for node in nodes if isinstance(node, ast.Call)):
        if not any(STARTS.fullmatch(ast.unparse(each)) for each in (call.func, *call.args)):
            continue
        given = [each.value for each in call.keywords if each.arg == "env"]
        if ast.unparse(call.func) == "os.execve":
            given = call.args[2:]
        if not given or not names_in(given[0]) & filtered or "os.environ" in ast.unparse(given[0]):
            lines.append(call.lineno)
    return lines


def names_in(node: ast.AST) -> set[str]:
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}


def test_every_child_process_gets_a_filtered_environment():
    unfiltered = {}
    for path in SOURCE.rglob("*.py"):
        text = path.read_text()
        if re.search(r"subprocess|os\.(exec|system|popen)|spawn|from os ", text):
            unfiltered[str(path.relative_to(SOURCE))] = unfiltered_starts(text)
    assert {name for name, lines in unfiltered.items() if lines} == STARTS_ETCDPILOT


@pytest.mark.parametrize(
    "line",
    [
        "subprocess.run(words)",
        "asyncio.to_thread(subprocess.run, words)",
        "asyncio.create_subprocess_shell(line, env=dict(os.environ))",
        "Popen(words, env=child_environment() | os.environ)",
        "os.execv(tool, words)",
        "from subprocess import run",
    ],
)
def test_that_check_finds_a_start_without_a_filter(line):
    assert unfiltered_starts(line) == [1]


def test_each_of_our_variables_for_a_passphrase_is_listed():
    text = "".join(path.read_text() for path in SOURCE.rglob("*.py"))
    names = set(re.findall(r"ETCDPILOT_\w*(?:PASS|SECRET|TOKEN)\w*", text))
    assert names <= environment.OWN_PASSPHRASES


@pytest.fixture
def secrets(monkeypatch):
    ours = dict.fromkeys(environment.OWN_PASSPHRASES, "marked-ours")
    for name, value in (OF_USER | ours).items():
        monkeypatch.setenv(name, value)


async def test_etcd_and_our_tools_get_no_secret_but_their_settings(secrets, monkeypatch):
    settings = {"GOMAXPROCS": "2", "DOCKER_HOST": "ssh://jo@docker.invalid", "PWD": "/"}
    for name, value in settings.items():
        monkeypatch.setenv(name, value)
    assert b"marked" not in await ThisMachine("here").run("looking", "env")
    assert "marked" not in str(member_environment())
    assert settings.items() <= environment.child_environment().items()


def test_a_download_keeps_only_the_login_of_its_proxy(secrets):
    given = environment.child_environment(needed=environment.FOR_GO)
    assert [name for name in given if "marked" in given[name]] == ["https_proxy"]


async def test_commands_of_the_user_lose_only_our_passphrases(secrets):
    line = "env | grep =.*marked"
    of_consumer = await ThisMachine("here").run("reloading", RUN_LINE, line)
    for printed in ((await resource_update.run_command(line, 60)).output, of_consumer.decode()):
        assert dict(each.split("=", 1) for each in printed.splitlines()) == OF_USER
