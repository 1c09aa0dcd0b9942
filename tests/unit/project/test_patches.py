"""A test that patches an internal name breaks when that name moves, so their number only falls."""

import ast

from lab.support.paths import TESTS

MOST_PATCHES = 511  # lower it when you delete some
PATCHING = ("setattr", "patch", "patch.object")


def count_patches(source: str) -> int:
    nodes = list(ast.walk(ast.parse(source)))
    own_names = {"etcdpilot"}
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and str(node.module).startswith("etcdpilot"):
            own_names |= {each.asname or each.name for each in node.names}
    count = 0
    for node in nodes:
        if isinstance(node, ast.Call) and node.args and is_patching(node):
            target = ast.unparse(node.args[0]).removeprefix("f'").strip("'")
            count += target.partition(".")[0] in own_names
    return count


def is_patching(call: ast.Call) -> bool:
    return ast.unparse(call.func).endswith(PATCHING)


def test_no_patch_of_an_internal_name_is_added():
    sources = (path.read_text() for path in TESTS.rglob("*.py"))
    count = sum(count_patches(source) for source in sources if "patch" in source)
    assert count <= MOST_PATCHES, "Test through the command line, the simulation or a planner."


def test_only_patches_of_our_names_count():
    source = """
from etcdpilot.hosts import lock
monkeypatch.setattr(lock, "RENEW", "")
mock.patch.object(lock.Lock, "renew")
mock.patch("etcdpilot.hosts.lock_on_host.RENEW")
monkeypatch.setattr(time, "time", None)
"""
    assert count_patches(source) == 3
