"""Loads a cluster file, or reports all its problems with their lines. This is slow,
so `checked_file_cache.py` keeps the result."""

import copy
from collections.abc import Iterable, Mapping
from copy import deepcopy
from pathlib import Path as FilePath
from typing import Any

from pydantic import ValidationError

from etcdpilot.clusterfile.cross_checks import check
from etcdpilot.clusterfile.defaults import cluster_spec, fill
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.external_file import check_external, external_spec, is_external
from etcdpilot.clusterfile.file_problems import Path, Report, path_text
from etcdpilot.clusterfile.loaded import Loaded
from etcdpilot.clusterfile.option_checks import fill_options
from etcdpilot.clusterfile.pod_section import with_counted_members
from etcdpilot.clusterfile.schema import ClusterFile
from etcdpilot.clusterfile.validation_messages import explain_errors
from etcdpilot.clusterfile.yamltree import Mark, NotYaml, YamlTree, read_tree
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Problem, SpecError
from etcdpilot.model.etcd.releases import warnings_when_building
from etcdpilot.model.spec.cluster_spec import ClusterSpec, HostKind

SCHEMA_HINT = (
    Command("schema")
    + " prints all keys of a cluster file. "
    + Command("init HOST…")
    + " prints a complete cluster file."
)
SIDE_SECTIONS = ("backup", "upkeep", "consumers")
WITHOUT_KEYS = {
    "encrypt-to": "backups are not encrypted",
    "recovery-key": "backups contain no copy of the state directory",
    "signed-by": "it names no trusted signer",
}

ROUNDS = 4
PLACEHOLDER_URL = "https://127.0.0.1:1"  # so that the other URLs of the list can be checked


def load(
    text: str, file_name: str = "cluster.yaml", folder: str = ".", *, skips_options: bool = False
) -> Loaded:
    """Load a cluster file from its text. Raises SpecError with all its problems. Paths in the text
    are relative to `folder`. `skips_options`: for a look, ignore wrong options of etcd, and
    mistakes in the sections that do not say where the members are."""
    tree = _tree(text, file_name)
    report = Report(skips_options=skips_options)
    spec = _checked(tree, str(FilePath(folder).absolute()), report)
    while skips_options and _removes_side_mistakes(tree, report):
        report = Report(skips_options=True)
        spec = _checked(tree, str(FilePath(folder).absolute()), report)

    def in_order(
        found: list[tuple[Path, str]], *placed: tuple[Path, Mark, str]
    ) -> tuple[Problem, ...]:
        marked = [(path, tree.mark(path), what) for path, what in found]
        ordered = sorted((*marked, *placed), key=lambda each: each[1])
        return tuple(Problem(file_name, *mark, path_text(path), x) for path, mark, x in ordered)

    problems = in_order(report.problems, *tree.problems)
    if problems or spec is None:
        many = "one problem" if len(problems) == 1 else f"{len(problems)} problems"
        raise SpecError(f"{file_name} has {many}.", problems=problems)
    return Loaded(spec, in_order(report.warnings))


def _removes_side_mistakes(tree: YamlTree, report: Report) -> bool:
    """Remove the wrong values, or else their sections. Tell whether anything was removed."""
    assert isinstance(tree.value, dict)
    before = deepcopy(tree.value)
    for path, _ in report.problems:
        if path and path[0] in SIDE_SECTIONS:
            remove_at(tree.value, path)
    return tree.value != before


def _tree(text: str, file_name: str) -> YamlTree:
    try:
        tree = read_tree(text)
    except NotYaml as error:
        problem = Problem(file_name, *error.mark, "", error.what)
        raise SpecError(f"{file_name} cannot be read.", problems=(problem,)) from error
    if tree.value is None:
        raise SpecError(f"{file_name} is empty.", remedy=SCHEMA_HINT)
    if not isinstance(tree.value, dict):
        raise SpecError(
            f"{file_name} is not a cluster file.",
            why="It is not a mapping of keys.",
            remedy=SCHEMA_HINT,
        )
    if tree.value.get("kind") == "EtcdCluster":
        raise SpecError(
            f"{file_name} is an EtcdCluster for the operator, not a cluster file.",
            remedy="Apply it with kubectl. Then select it with `-f etcdcluster/NAMESPACE/NAME`.",
        )
    return tree


def _checked(tree: YamlTree, folder: str, report: Report) -> ClusterSpec | None:
    """Return the cluster, or report its problems and return None."""
    damaged: frozenset[int] = frozenset()
    assert isinstance(tree.value, dict)
    external = is_external(tree.value)
    placeholder = {"members": [{"name": "external"}]}  # the schema requires a member
    value = tree.value | placeholder if external else with_counted_members(tree.value, report)
    try:
        file = ClusterFile.model_validate(value)
    except ValidationError as error:
        errors = error.errors(include_url=False, include_input=True)
        for path, what in explain_errors(errors):
            report.unreadable(path, what)
        partial = parse_readable_part(value, errors)
        if partial is None:
            return None
        file, damaged = partial
    _check_empty_keys(tree, report)
    if external:
        check_external(tree.value, file, report)
        return None if report.problems else external_spec(file, folder)
    if file.access is not None:
        report.error(("access",), "can only be used with `hosts: {kind: external}`")
    draft = fill(file, folder)
    check(file, draft, damaged, report)
    fill_options(file, draft, report)
    _check_release(draft, report)
    return None if report.problems else cluster_spec(file, draft, folder)


def _check_empty_keys(tree: YamlTree, report: Report) -> None:
    """Warn of keys that a template has left empty. A refusal would stop scheduled backups."""
    backup = tree.value.get("backup") if isinstance(tree.value, dict) else None
    written = {path[-1] for path in tree.marks if path[:1] == ("backup",)}
    for key, effect in WITHOUT_KEYS.items():
        if key in written and isinstance(backup, dict) and key not in backup:
            report.warn(("backup", key), f"is empty, so {effect}; write a public key, or remove it")


def _check_release(draft: ClusterDraft, report: Report) -> None:
    # For local clusters, `up` shows these warnings when it creates them.
    if draft.version and draft.kind is not HostKind.LOCAL:
        for warning in warnings_when_building(draft.version):
            report.warn(("etcd", "version"), warning)


# Finds the readable part of a file with errors, so that all its problems can be reported at once.
#
# Wrong values are removed, and missing ones get a placeholder. Members with such values are not
# compared with others.


def parse_readable_part(
    value: Any, errors: Iterable[Mapping[str, Any]]
) -> tuple[ClusterFile, frozenset[int]] | None:
    """The readable part, and the positions of members that were changed. None if too little is
    left."""
    value = copy.deepcopy(value)
    damaged: set[int] = set()
    for _ in range(ROUNDS):
        for error in errors:
            path: Path = error["loc"]
            if path[0] == "members" and len(path) > 1 and isinstance(path[1], int):
                damaged.add(path[1])
            remove_at(value, path)
        damaged |= add_placeholders(value)
        try:
            return ClusterFile.model_validate(value), frozenset(damaged)
        except ValidationError as again:
            errors = again.errors(include_url=False)
    return None


def remove_at(value: Any, path: Path) -> None:
    """Remove the value at this path, or the nearest one around it. A member stays in the list, so
    that the others keep their positions."""
    holder, key = value, path[0]
    for place, part in enumerate(path):
        if isinstance(value, dict) and part in value:
            holder, key, value = value, part, value[part]
        elif isinstance(value, list) and isinstance(part, int) and part < len(value):
            if path[:place] == ("members",):
                value[part] = value[part] if isinstance(value[part], dict) else {}
                holder = value
            elif place == len(path) - 1 and str(key).endswith("urls"):
                value[part] = PLACEHOLDER_URL
                return
            value = value[part]
        else:
            break
    if isinstance(holder, dict):
        holder.pop(key, None)


def add_placeholders(value: Any) -> set[int]:
    """Add missing names. Returns the positions of the members that got one."""
    value.setdefault("name", "unnamed")
    if not isinstance(value.get("members"), list) or not value["members"]:
        value["members"] = [{}]
    touched = set()
    for place, member in enumerate(value["members"]):
        if not isinstance(member, dict):
            member = value["members"][place] = {}
        if "name" not in member:
            touched.add(place)
            member["name"] = f"unnamed-{place}"
    return touched
