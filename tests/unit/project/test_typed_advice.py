"""Advice that stops, restarts, removes or upgrades a member, or renames its data, says so as a
`HandAction`. Only then is it judged, or shown with its condition: see `judged_advice`.
"""

import ast
import re
from collections.abc import Iterator

import pytest

from etcdpilot.catalog.fitted_advice import programs
from etcdpilot.catalog.lookup import all_entries
from etcdpilot.model.advice import Remedy
from tests.unit.project.command_parser import modules

COMMANDS = re.compile(
    r"(?<![\w-])(stop|restart|kill|pkill|down|reboot|reset|mv|rm -\w*r\w*|member (remove|add))(?![\w-])"
    r"|disable --now|\{\} rm |up -d|killall|--force-new-cluster|--cluster-reset(?!-)|--replicas 0"
    r"|delete (pod|pvc|node)|label pvc|rollout undo|set (image|resources)|upgrade apply|^patch \{\} -p"
)
MEMBER = (
    r"(it|them|that|etcd|k0s|VALUE|its (etcd|service|data|static pods)|the (etcd|data|node)"
    r"|((the|all|each|one|only|that|these|old|older|other|remaining) )+(members?|pods?|servers?))"
)
SENTENCES = re.compile(
    r"(\b(Stop|Restart|Kill|Reboot|Rename|Upgrade)"
    r"|(, |\band |\b[Tt]hen |\b[Oo]r |[Ff]irst )(stop|restart|kill|reboot|rename|upgrade))"
    rf"( and disable)? ({MEMBER}|to VALUE)\b(?! (client|program|process|Secret|directory,))"
    r"|Remove the member\b|--cluster-reset`\."
)
# Pieces of texts that look like such advice, by the reason why they are none.
EXEMPT = {
    "It is about another program, or about other files": {
        "applying/consumer_updates.py": "systemctl stop",
        "cli/destroy.py": "mv",
        "diagnosing/client_side/client_path_rules.py": "on the primary first",
        "diagnosing/managers/kubeadm_nodes.py": "mv {} {}/",
        "model/reports/disk_room.py": "rm -r",
        "model/spec/managers.py": "delete node",
        "observing/certificates/consumer_trust_checks.py": "Add the CA",
        "planning/converge/membership_refusals.py": "old names in the cluster file",
        "state/shared_problems.py": "mv",
        "state/shelf.py": "Upgrade the server",
        "workflows/context/state_places.py": "mv",
        "workflows/doctor/timer_probes.py": "systemctl disable",
        "workflows/members/chart_migration.py": "Rename it.",
    },
    "It sets aside the files of a node that has a new address": {
        "diagnosing/managers/kubeadm_nodes.py": "mv --backup",
    },
    "It names what one of our commands does": {
        "cli/main.py": "members",
        "model/codes/codes.py": "`etcdpilot restart`",
        "model/codes/diagnosis_codes.py": "`etcdpilot upgrade VERSION`",
        "model/next_step.py": "Remove the member",
        "model/steps/correction_steps.py": "correct and restart",
        "planning/checks/copy_checks.py": "Stop the old members",
        "workflows/repair/managed_moves.py": "Stop the old members",
        "workflows/repair/foreign/service_repair.py": "Stop the old members",
    },
    "It forbids or explains": {
        "backups/plain_snapshot.py": "an etcd that is running",
        "diagnosing/client_side/consumer_rules.py": "The kubelet would",
        "diagnosing/database/history_rules.py": "Do not start",
        "model/plans/deleted_pod_claims.py": "does not stop",
    },
    "It stops the cluster from before a restore, whose quorum is the danger": {
        "diagnosing/database/returned_member_rules.py": "cannot log in",
    },
}


def text_of(node: ast.AST) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(text_of(each) or "VALUE" for each in node.values)
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def called(node: ast.Call) -> str:
    return getattr(node.func, "attr", None) or getattr(node.func, "id", "")


def untyped(node: ast.AST, *, is_command: bool = False) -> Iterator[tuple[int, str]]:
    """A sentence that ends with a colon only introduces a command, which has the action."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if isinstance(node, ast.keyword) and node.arg in ("help", "remark"):
        return
    if isinstance(node, ast.Call):
        if called(node) in ("doing", "instruct") or any(x.arg == "does" for x in node.keywords):
            return
        if called(node) == "Command":  # our own commands make a plan, but for `ctl`
            is_command = bool(node.args) and text_of(node.args[0]).startswith("ctl ")
        is_command |= called(node) in ("shell", "plus", "kubectl", "telling", "command")
    if text := text_of(node):
        is_step = SENTENCES.search(text) and not text.rstrip().endswith(":")
        if COMMANDS.search(text) if is_command else is_step:
            yield node.lineno, text
        return
    is_of_ailment = isinstance(node, ast.Call) and called(node) in (
        "advice",
        "steps",
        "fix",
        "fix_in_steps",
    )
    purpose = node.args[:1] if is_of_ailment else []  # it gets its colon and its command there
    for child in (each for each in ast.iter_child_nodes(node) if each not in purpose):
        yield from untyped(child, is_command=is_command)


def test_no_step_by_hand_lacks_its_action():
    """Add `doing` to a command, and put `instruct` around a sentence."""
    exempt = {each for group in EXEMPT.values() for each in group.items()}
    used, lacking = set(), []
    for path, module in modules().items():
        for line, text in untyped(module):
            excuses = {(file, piece) for file, piece in exempt if file == path and piece in text}
            used |= excuses
            if not excuses:
                lacking.append(f"{path}:{line}: {text}")
    assert lacking == []
    assert used == exempt


def test_no_instruction_loses_its_action_in_an_f_string():
    for path, module in modules().items():
        assignments = (each for each in module.body if isinstance(each, ast.Assign))
        calls = (each for each in assignments if isinstance(each.value, ast.Call))
        if names := {ast.unparse(x.targets[0]) for x in calls if called(x.value) == "instruct"}:
            formatted = (x.value for x in ast.walk(module) if isinstance(x, ast.FormattedValue))
            assert names.isdisjoint(map(ast.unparse, formatted)), path


def test_no_entry_of_the_catalogue_lacks_its_action():
    known = programs().values()
    for entry in all_entries().values():
        for todo in (entry.todo, entry.with_file, *(each.advice_for(entry) for each in known)):
            assert Remedy(todo).actions or not SENTENCES.search(str(todo)), entry.id


@pytest.mark.parametrize(
    "source",
    [
        'Command.shell("systemctl stop {}", unit)',
        'Command.shell("true").plus("&& mv -T {} {}", data, old)',
        'kubectl.plus("delete pvc {}", claim)',
        'Command("ctl -- member remove {}", number)',
        'Remedy(f"Set the option, and restart {name}.")',
        'Remedy("Upgrade etcd to 3.4, one member at a time.")',
    ],
)
def test_a_step_without_an_action_is_detected(source):
    assert list(untyped(ast.parse(source)))
