"""Edits a cluster file without changing comments, order, quotes or blank lines.

Each edit inserts or deletes text at the positions that the YAML parser reports. Libraries that keep
comments change the indentation and move comments. The result is read again, and refused unless it
contains exactly the intended change.
"""

import re
from collections.abc import Mapping, Sequence
from copy import replace
from functools import reduce
from operator import getitem
from typing import Any, cast

import yaml

from etcdpilot.clusterfile.defaults import listen_address
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.clusterfile.yamltree import Path, read_tree
from etcdpilot.libs.yaml_text import (
    cut_flow,
    cut_lines,
    end_of,
    insert_line,
    read_document,
    root_of,
    set_key,
    value_of,
    with_value,
    without_value,
)
from etcdpilot.libs.yaml_words import Setting, flow, written
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.etcd_options import translated
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.backup_settings import INITIAL_KEEP
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.pod_spec import numbered_members

RELEASE = re.compile(r"\d+\.\d+\.\d+")
HERE = FilePlace("cluster.yaml", ".")


def with_edit(text: str, edit: SpecEdit, place: FilePlace = HERE) -> str:
    """Return the file with the edit of a remedy."""
    if edit.member and not edit.key:
        return remove_member(text, edit.member, place)
    if edit.member and edit.key == "host":
        return set_host(text, edit.member, str(edit.value), place)
    if edit.member and edit.key.startswith("options."):
        option = edit.key.removeprefix("options.")
        return set_member_option(text, edit.member, option, edit.value, place)
    if edit.member:
        return set_member(text, edit.member, edit.key, edit.value, place)
    if edit.key == "etcd.version":
        return set_version(text, str(edit.value), place)
    *sections, key = edit.key.split(".")
    if sections == ["etcd", "options"] and edit.value is None:
        return remove_option(text, key, place)
    return set_value(text, (*sections, key), edit.value, place)


def set_value(
    text: str, path: tuple[str, ...], setting: Setting | None, place: FilePlace = HERE
) -> str:
    """Return the file with this value, below sections that are added. None removes the key."""
    text = _with_one_backup_section(text)
    new = without_value(text, path) if setting is None else with_value(text, path, setting)
    return _edited(text, new, {path: setting}, place)


def add_member(text: str, member: Mapping[str, Setting], place: FilePlace = HERE) -> str:
    """The file with one more member, `{"name": "etcd-3", "host": "10.0.1.13"}`, in the style of the
    last one."""
    names = [each.name for each in load(text, *place).spec.members]
    if _is_counted(text):
        return _with_members(text, [*({"name": x} for x in names), member], place)
    return _edited(text, _insert_item(text, member), {("members", len(names)): member}, place)


def remove_member(text: str, name: str, place: FilePlace = HERE) -> str:
    """The file without that member; comments around its entry stay, those within it go."""
    spec = load(text, *place).spec
    position = _position(text, name, place)
    if len(spec.members) == 1:
        remedy = Remedy("To stop the cluster, run:", Command("down"))
        raise SpecError(
            f"{name} is the only member of {place.name}.",
            why="A cluster needs at least one member.",
            remedy=remedy,
        )
    if _is_counted(text):
        staying = [{"name": each.name} for each in spec.members if each.name != name]
        return _with_members(text, staying, place)
    if spec.abilities.picks_ports:
        for member in spec.members[position + 1 :]:
            text = _with_ports(text, member, place)
    node = value_of(root_of(text), "members")
    parts = [(each.start_mark.index, end_of(each)) for each in node.value]
    new = cut_flow(text, parts, position) if node.flow_style else cut_lines(text, *parts[position])
    return _edited(text, new, {("members", position): None}, place)


def _is_counted(text: str) -> bool:
    """Whether it has the short form `members: 3`."""
    return isinstance(value_of(root_of(text), "members"), yaml.ScalarNode)


def _with_members(text: str, members: Sequence[Mapping[str, Setting]], place: FilePlace) -> str:
    """In place of the short form: another number if that says the same, and otherwise a list."""
    is_numbered = list(members) == [{"name": name} for name in numbered_members(len(members))]
    count, node = str(len(members)), value_of(root_of(text), "members")
    setting = count if is_numbered else f"[{', '.join(map(flow, members))}]"
    new = text[: node.start_mark.index] + setting + text[end_of(node) :]
    return _edited(text, new, {("members",): count if is_numbered else members}, place)


def _with_ports(text: str, member: MemberSpec, place: FilePlace) -> str:
    """Write the ports of a local member. Without them, they depend on its place in the file."""
    ports = {"client-port": member.listen_client_urls, "peer-port": member.listen_peer_urls}
    for key, urls in ports.items():
        port = MemberUrl.parse(urls[0]).port
        text = set_member(text, member.name, key, port, place)
    return text


def set_member(
    text: str, name: str, key: str, setting: Setting | None, place: FilePlace = HERE
) -> str:
    """The file with one key of one member changed, added, or (with None) removed: host, retire,
    client-port, …"""
    node = _entry(text, name, place)
    return _edited(
        text,
        set_key(text, node, key, setting),
        {("members", _position(text, name, place), key): setting},
        place,
    )


def set_member_option(
    text: str, name: str, option: str, setting: Setting | None, place: FilePlace = HERE
) -> str:
    """Return the file with this option of etcd for one member. None removes it."""
    options = value_of(_entry(text, name, place), "options")
    if not isinstance(options, yaml.MappingNode):
        if setting is None:
            return text
        return set_member(text, name, "options", {option: setting}, place)
    if setting is None and [key.value for key, _ in options.value] == [option]:
        return set_member(text, name, "options", None, place)
    path = ("members", _position(text, name, place), "options", option)
    return _edited(text, set_key(text, options, option, setting), {path: setting}, place)


def set_host(text: str, name: str, host: str, place: FilePlace = HERE) -> str:
    """Return the file with another machine for one member."""
    old = value_of(_entry(text, name, place), "host")
    text = set_member(text, name, "host", host, place)
    return text if old is None else _move_urls(text, name, old.value, host, place)


def _move_urls(text: str, name: str, old: str, host: str, place: FilePlace) -> str:
    """Put the new address into a member's URLs that name the old one, as `adopt` writes them."""
    for key, urls in _entry(text, name, place).value:
        if not key.value.endswith("-urls") or not isinstance(urls, yaml.SequenceNode):
            continue
        new = listen_address(host, False) if key.value.startswith("listen-") else host
        before = [MemberUrl.parse(each.value) for each in urls.value]
        after = [replace(url, host=new) if url.host == old else url for url in before]
        if after != before and old != host:
            everywhere = {url.port for url in after if url.host == "0.0.0.0"}
            moved = tuple(
                str(url) for url in after if url.host == "0.0.0.0" or url.port not in everywhere
            )
            text = set_member(text, name, key.value, moved, place)
    return text


def move_member(text: str, name: str, host: str, place: FilePlace = HERE) -> str:
    """The file with another address for one member. If etcd's address is not the one to log in to,
    only etcd's changes."""
    entry = _entry(text, name, place)
    if (old := value_of(entry, "address")) is None:
        return set_host(text, name, host, place)
    login = value_of(entry, "host")
    address = None if login is not None and login.value == host else host
    text = set_member(text, name, "address", address, place)
    return _move_urls(text, name, old.value, host, place)


def set_version(text: str, version: str, place: FilePlace = HERE) -> str:
    """The file with another etcd.version. Options that have another name in that release are
    renamed.

    The present text may be invalid for its version. An option that the new release does not have
    stays in the file, and the new text is refused because of it.
    """
    root = root_of(text)
    # If it is not a release, the loader reports the problem.
    release = Version.parse(version) if RELEASE.fullmatch(version) else None
    new = _set_in_section(text, "etcd", "version", version)
    wanted: dict[Path, Any] = {("etcd", "version"): version}
    for path in _option_paths(root):
        options = reduce(getitem, path, cast(Any, read_tree(text).value))
        wanted[path] = _translated(options, release)
        new = _translate(new, path, release)
    return _edited(text, new, wanted, place)


def set_source_directory(text: str, directory: str, place: FilePlace = HERE) -> str:
    """The file with another etcd.source.directory. Raises SpecError if it names another kind of
    source."""
    etcd = value_of(root_of(text), "etcd")
    source = value_of(etcd, "source") if isinstance(etcd, yaml.MappingNode) else None
    has_no_source = isinstance(etcd, yaml.MappingNode) and source is None
    has_directory = isinstance(source, yaml.MappingNode) and value_of(source, "directory")
    if not (has_no_source or has_directory):
        raise SpecError(
            f"{place.name} does not take etcd from a directory.",
            remedy="In its section `etcd`, replace `source` with this line, or add the line if there is no "
            f"`source`:\n    source: {{directory: {directory}}}",
        )
    path = ("etcd", "source", "directory")
    return set_value(text, path, directory, place)


def set_option(text: str, name: str, setting: Setting, place: FilePlace = HERE) -> str:
    """The file with this option of etcd under etcd.options, which is added if there is none."""
    return set_value(text, ("etcd", "options", name), setting, place)


def remove_option(text: str, name: str, place: FilePlace = HERE) -> str:
    """The file without this option of etcd, for the cluster and for every member."""
    paths = [path for path in _option_paths(root_of(text)) if name in _options_at(text, path)]
    # An empty block is no mapping, so it goes with its last option.
    gone = [path if len(_options_at(text, path)) == 1 else (*path, name) for path in paths]
    new = text
    for *owner, key in gone:
        new = set_key(new, _at(root_of(new), tuple(owner)), str(key), None)
    return _edited(text, new, dict.fromkeys(gone), place)


def set_backup(text: str, settings: Mapping[str, Setting], place: FilePlace = HERE) -> str:
    """The file with these keys of its section `backup`, which is added if there is none."""
    new = _with_one_backup_section(text)
    for key, setting in settings.items():
        if isinstance(_at(root_of(new), ("backup", key)), yaml.CollectionNode):
            new = without_value(new, ("backup", key))
        new = _set_in_section(new, "backup", key, setting)
    return _edited(text, new, {("backup", key): each for key, each in settings.items()}, place)


def remove_schedule(text: str, key: str = "schedule", *, place: FilePlace = HERE) -> str:
    """The file without `schedule` or `on-members` in its section `backup`, and without this section
    if it is empty then."""
    path: tuple[str, ...] = ("backup", key)
    text = _with_one_backup_section(text)
    if _at(root_of(text), path) is None:
        return text
    while len(path) > 1 and len(_at(root_of(text), path[:-1]).value) == 1:
        path = path[:-1]
    return set_value(text, path, None, place)


def _with_one_backup_section(text: str) -> str:
    """Move the retention from `init` into a second section `backup` that a script has appended."""
    names = [key.value for key, _ in root_of(text).value]
    if names.count("backup") != 2 or read_tree(text).problems:
        return text
    text = without_value(text, ("backup",))
    if "keep" in (read_document(text).get("backup") or {}):
        return text
    return _set_in_section(text, "backup", "keep", INITIAL_KEEP)


def _set_in_section(text: str, name: str, key: str, setting: Setting) -> str:
    section = value_of(root_of(text), name)
    if isinstance(section, yaml.MappingNode):
        return set_key(text, section, key, setting)
    return set_key(text, root_of(text), name, {key: setting})


def _option_paths(root: Any) -> tuple[Path, ...]:
    """The paths of all `options`: those of the cluster and of members."""
    places: list[Path] = [("etcd", "options")]
    members = value_of(root, "members")
    listed = members.value if isinstance(members, yaml.SequenceNode) else ()
    places += [("members", number, "options") for number in range(len(listed))]
    return tuple(path for path in places if isinstance(_at(root, path), yaml.MappingNode))


def _at(node: Any, path: Path) -> Any:
    for key in path:
        node = value_of(node, key) if isinstance(node, yaml.CollectionNode) else None
    return node


def _translate(text: str, path: Path, release: Version | None) -> str:
    """Rename options for this release. They keep their place and the way their value is written.
    Feature gates become one option."""
    before = _options_at(text, path)
    after = _translated(before, release)
    for old in sorted(before.keys() - after.keys()):
        new = next((key for key in after.keys() - before.keys() if after[key] == before[old]), None)
        if new is not None:
            key = next(key for key, _ in _at(root_of(text), path).value if key.value == old)
            text = text[: key.start_mark.index] + new + text[key.end_mark.index :]
            before[new] = before.pop(old)
    for key, setting in after.items():
        if before.get(key) != setting:
            text = set_key(text, _at(root_of(text), path), key, setting)
    # This comes last, because a block without keys is no longer a mapping.
    for key in sorted(before.keys() - after.keys()):
        text = set_key(text, _at(root_of(text), path), key, None)
    return text


def _options_at(text: str, path: Path) -> dict[str, Any]:
    return {key.value: value.value for key, value in _at(root_of(text), path).value}


def _translated(options: dict[str, Any], release: Version | None) -> dict[str, Any]:
    if release is None:
        return options
    gates = options.get("feature-gates")
    if isinstance(gates, list):  # of texts, or of nodes
        options = options | {
            "feature-gates": ",".join(str(getattr(each, "value", each)) for each in gates)
        }
    return translated(options, release)


def _edited(text: str, new: str, wanted: Mapping[Path, Any], place: FilePlace) -> str:
    """Return the new text, after checking that it is valid and has exactly the wanted changes:
    a new value for each path, or None to remove it."""
    expected = read_tree(text)
    for path, setting in wanted.items():
        _assign(expected.value, path, setting)
    try:
        after = read_tree(new)
        # With aliases, a part of the text may be there twice.
        is_edited = after.value == expected.value and len(after.problems) <= len(expected.problems)
    except Exception:  # whatever the error is, the edit has failed
        is_edited = False
    if not is_edited:
        remedy = "Change the entry in the file yourself, then run the same command again."
        raise SpecError(
            f"{place.name} is written in a way that etcdpilot cannot edit.", remedy=remedy
        )
    load(new, *place)
    return new


def _entry(text: str, name: str, place: FilePlace) -> Any:
    """Return the node of a member, after checking that the file is valid."""
    load(text, *place)
    return _at(root_of(text), ("members", _position(text, name, place)))


def _position(text: str, name: str, place: FilePlace) -> int:
    members = value_of(root_of(text), "members").value
    if _is_counted(text):
        names = numbered_members(int(members))
    else:
        names = [value_of(member, "name").value for member in members]
    if name not in names:
        raise SpecError(f"{place.name} has no member {name!r}.", why=f"It has {', '.join(names)}.")
    return names.index(name)


def _insert_item(text: str, member: Mapping[str, Setting]) -> str:
    members = value_of(root_of(text), "members")
    last = members.value[-1]
    if members.flow_style:
        end = end_of(last)
        return f"{text[:end]}, {flow(member)}{text[end:]}"
    line = text[text.rfind("\n", 0, last.start_mark.index) + 1 : last.start_mark.index]
    dash = " " * (len(line) - len(line.lstrip()))
    if last.flow_style:
        return insert_line(text, end_of(last), f"{dash}- {flow(member)}")
    lines = [f"{key}: {written(setting)}" for key, setting in member.items()]
    return insert_line(text, end_of(last), f"{dash}- " + f"\n{dash}  ".join(lines))


def _assign(value: Any, path: Path, setting: Any) -> None:
    *sections, key = path
    for section in sections:
        if isinstance(section, str) and not value.get(section):
            value[section] = {}
        value = value[section]
    if isinstance(key, int):
        value[key : key + 1] = [] if setting is None else [_as_read(setting)]
    elif setting is None:
        value.pop(key, None)
    else:
        value[key] = _as_read(setting)


def _as_read(setting: object) -> Any:
    """The value as `read_tree` returns it: all scalars are text."""
    if isinstance(setting, Mapping):
        return {key: _as_read(inner) for key, inner in setting.items()}
    if isinstance(setting, tuple | list):
        return [_as_read(each) for each in setting]
    return str(setting).lower() if isinstance(setting, bool) else str(setting)
