"""Repeats the edits of a command in a cluster file that has further edits of its user."""

from collections.abc import Iterator
from typing import Any

from etcdpilot.clusterfile import edit
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.clusterfile.yamltree import read_tree
from etcdpilot.libs.yaml_text import without_value
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.etcd_options import translated
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.pod_spec import numbered_members

Section = dict[str, Any]


def with_same_edits(text: str, before: str, after: str, place: FilePlace) -> str:
    """Make in `text` the edits that lead from `before` to `after`, and keep its own ones.

    Raises SpecError if the two do not fit together.
    """
    old, new = tree_of(before), tree_of(after)
    text = with_same_members(text, entries_of(old), entries_of(new), place)
    text = with_same_release(text, old, new, place)
    for section in (old, new):
        del section["members"]
    for path, value in changed_values(old, new, tree_of(text)):
        if isinstance(value, dict | list):
            text = without_value(text, path)
        text = edit.set_value(text, path, as_setting(value), place)
    load(text, *place)
    return text


def tree_of(text: str) -> Section:
    """Return the keys and values of a valid cluster file."""
    tree = read_tree(text).value
    assert isinstance(tree, dict)
    return tree


def entries_of(tree: Section) -> dict[str, Section]:
    """Return the entry of each member by its name, also for the short form `members: 3`."""
    members = tree["members"]
    if isinstance(members, list):
        return {entry["name"]: entry for entry in members}
    return {name: {"name": name} for name in numbered_members(int(members))}


def with_same_members(
    text: str, old: dict[str, Section], new: dict[str, Section], place: FilePlace
) -> str:
    """Add, remove and change the members in which `new` differs from `old`."""
    own = entries_of(tree_of(text))
    for name, entry in new.items():
        if name not in old and name not in own:
            text = edit.add_member(text, as_setting(entry), place)
        elif name not in old and own[name].get("host") != entry.get("host"):
            raise SpecError(f"{place.name} has another new member with the name {name}.")
    for name in sorted(old.keys() & own.keys()):
        if name not in new:
            text = edit.remove_member(text, name, place)
            continue
        if new[name].get("host") != old[name].get("host"):
            text = edit.set_host(text, name, new[name]["host"], place)
        present = entries_of(tree_of(text))[name]
        for key in sorted({*old[name], *new[name]} - {"options"}):
            value = new[name].get(key)
            if value not in (old[name].get(key), present.get(key)):
                text = edit.set_member(text, name, key, as_setting(value), place)
    return text


def with_same_release(text: str, old: Section, new: Section, place: FilePlace) -> str:
    """Remove the options that `new` has dropped, and set its release, which renames others."""
    before, after = (tree.get("etcd", {}).get("version") for tree in (old, new))
    options = options_in(old)
    if after != before:
        options = translated(options, Version.parse(after))
    for name in sorted((options.keys() & options_in(old)) - options_in(new).keys()):
        text = edit.remove_option(text, name, place)
    return text if after == before else edit.set_version(text, after, place)


def options_in(tree: Section) -> dict[str, str]:
    """Return the options of etcd that the cluster or any of its members has."""
    options: dict[str, str] = {}
    for section in (tree.get("etcd", {}), *entries_of(tree).values()):
        options |= section.get("options") or {}
    return options


def changed_values(
    old: Any, new: Any, own: Any, path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yield the path and the value of all that `new` has changed, and that `own` lacks."""
    if new in (old, own):
        return
    has_other_keys = new is None and own != old
    if not isinstance(own, dict) or not (isinstance(new, dict) or has_other_keys):
        yield path, new
        return
    old, new = (each if isinstance(each, dict) else {} for each in (old, new))
    for key in {**old, **new}:
        yield from changed_values(old.get(key), new.get(key), own.get(key), (*path, key))


def as_setting(value: Any) -> Any:
    """Convert a value that was read as text, so that numbers are written without quotes."""
    if isinstance(value, dict):
        return {key: as_setting(each) for key, each in value.items()}
    if isinstance(value, list):
        return tuple(value)
    is_number = isinstance(value, str) and value.isdecimal() and str(int(value)) == value
    return int(value) if is_number else value
