"""Reads configuration files of etcd and manifests of pods, with the place of each value."""

import json
import re
from collections.abc import Iterator

import yaml
from yaml import MappingNode, Node, ScalarNode, SequenceNode

from etcdpilot.libs.yaml_text import LOADER, require_small
from etcdpilot.lint.fragments import Fragment
from etcdpilot.lint.start_settings import Setting, SettingSource, known
from etcdpilot.lint.texts import Place
from etcdpilot.model.etcd.etcd_option_table import OptionKind
from etcdpilot.model.etcd.etcd_options import option
from etcdpilot.model.etcd.etcd_values import nanoseconds

SECURITY = ("client-transport-security", "peer-transport-security")
# What is called differently there than as a flag, apart from `peer-` before it.
NAMES_IN_SECTIONS = {
    "peer-allowed-cn": "peer-cert-allowed-cn",
    "peer-allowed-hostname": "peer-cert-allowed-hostname",
    "allowed-hostname": "client-cert-allowed-hostname",
}
IN_SECTIONS = re.compile(
    "(?:client-)?(?:cert|key)-file|client-cert-auth|trusted-ca-file|auto-tls|allowed-(?:cn|hostname)"
)
YAML_LISTS = ("log-outputs", "cipher-suites", *NAMES_IN_SECTIONS.values())
MAPS = ("socket-options", "discovery-config")  # of other options
COMMA = re.compile(" *, *")


class BrokenYamlError(Exception):
    """The text is not valid YAML: what is wrong, and where."""

    def __init__(self, place: Place, what: str, *, is_example: bool) -> None:
        super().__init__(what)
        self.place = place
        self.what = what
        # Examples are often cut, and a template is YAML only after it was filled in.
        self.is_certain = not is_example and not place.document.is_template


def parse(fragment: Fragment) -> list[Node]:
    """The trees of all documents in it, also of JSON. BrokenYamlError if it is neither."""
    text = fragment.own_text
    if fragment.is_example or text.lstrip().startswith("{"):
        text = text.replace("\t", " ")  # JSON allows them, and a page may have added them
    text = re.sub("^\ufeff", "\n", text)  # libyaml does not count it in its offsets
    try:
        require_small(text)
        return [tree for tree in yaml.compose_all(text, Loader=LOADER) if tree]
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        at = fragment.start + (mark.index if mark else 0)
        what = error.problem or "it cannot be read"
        place = fragment.place(at, at)
        if re.match(r" *\t", place.whole_lines.text):
            what = "YAML must be indented with spaces, not with tabs"
        raise BrokenYamlError(place, what, is_example=fragment.is_example) from None
    except yaml.YAMLError as error:
        place = fragment.place(fragment.start, fragment.start)
        raise BrokenYamlError(place, str(error), is_example=fragment.is_example) from None


def place_of(fragment: Fragment, node: Node) -> Place:
    """Without the line breaks that end a text in several lines."""
    start = fragment.start + node.start_mark.index
    end = fragment.start + node.end_mark.index
    return fragment.place(start, start + len(fragment.text[start:end].rstrip()))


def with_separator(item: Place) -> Place:
    """What goes with an entry of a map or a list: its lines, or in brackets one of its commas."""
    text = item.document.text
    if after := COMMA.match(text, item.end):
        return Place(item.document, item.start, after.end()).with_its_lines
    start = max(0, item.start - 200)
    before = text[start : item.start].rstrip(" ")
    if before.endswith(","):
        return Place(item.document, start + len(before) - 1, item.end)
    return item.with_its_lines


def items(node: Node | None) -> Iterator[tuple[str, Node, Node]]:
    """Key, node of the key, and value, if it is a map. Also those that `<<` merges into it."""
    if not isinstance(node, MappingNode):
        return
    own = [(key.value, key, value) for key, value in node.value if isinstance(key, ScalarNode)]
    yield from (each for each in own if each[0] != "<<")
    seen = {name for name, _, _ in own}
    for merged in (value for name, _, value in own if name == "<<"):
        for item in (item for each in elements(merged) or [merged] for item in items(each)):
            if item[0] not in seen:
                seen.add(item[0])
                yield item


def child(node: Node | None, *path: str) -> Node | None:
    for name in path:
        node = next((value for key, _, value in items(node) if key == name), None)
    return node


def elements(node: Node | None) -> list[Node]:
    return list(node.value) if isinstance(node, SequenceNode) else []


def scalar(node: Node | None) -> str:
    return str(node.value) if isinstance(node, ScalarNode) else ""


def config_key(name: str) -> tuple[str, str]:
    """Return the section and the key of an option in a configuration file."""
    key = next((key for key, flag in NAMES_IN_SECTIONS.items() if flag == name), name)
    key = key.removeprefix("peer-")
    return (SECURITY[name.startswith("peer-")], key) if IN_SECTIONS.fullmatch(key) else ("", name)


def config_value(name: str, value: str) -> str:
    """Write the value of a flag with the type that etcd demands in a configuration file."""
    kind = known_option.kind if (known_option := option(name)) else OptionKind.TEXT
    if name in YAML_LISTS:
        return json.dumps(value.split(","))
    if kind is OptionKind.DURATION and not value.isdigit():
        return str(int(nanoseconds(value)))
    is_text = kind in (OptionKind.TEXT, OptionKind.RETENTION, OptionKind.CHOICE)
    return value if re.fullmatch(r"[\w/][\w/:.,=-]*", value) and not is_text else json.dumps(value)


def config_settings(fragment: Fragment, node: Node | None, section: str = "") -> Iterator[Setting]:
    """The options of `etcd.conf.yml`. Those of peers are called differently there than as flags."""
    for key, key_node, value in items(node):
        if key in SECURITY and not section:
            yield from config_settings(fragment, value, key)
        if key in SECURITY or key in MAPS:
            continue
        prefix = "peer-" if section == SECURITY[1] else ""
        place = place_of(fragment, key_node).until(place_of(fragment, value))
        parts = [scalar(each) for each in elements(value)]
        text = scalar(value) if isinstance(value, ScalarNode) else ",".join(parts)
        quoted = value.tag == "tag:yaml.org,2002:str" or not isinstance(value, ScalarNode)
        name = f"{prefix}{key}"
        name = NAMES_IN_SECTIONS.get(name, name) if section else key
        yield Setting(
            name,
            known(text),
            SettingSource.CONFIG,
            key,
            place,
            place_of(fragment, value),
            with_separator(place),
            section,
            quoted,
        )
