"""Finds what containers run: in manifests of Kubernetes, in Compose files, and in `docker run`."""

import re
from collections.abc import Iterator, Sequence
from copy import replace
from itertools import pairwise
from posixpath import basename

from msgspec import Struct
from yaml import MappingNode, Node, ScalarNode

from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.shell_commands import ScriptCommand, Word, commands_in
from etcdpilot.lint.start_settings import OF_MEMBERS, Setting
from etcdpilot.lint.unit_lines import assignment, variable_setting
from etcdpilot.lint.yaml_files import child, elements, items, place_of, scalar, with_separator

SHELLS = ("sh", "bash", "ash", "dash")
RUNTIMES = ("docker", "podman", "nerdctl")
# The options of `docker run` without a value.
SWITCH = re.compile(
    r"-[ditP]+|--(?:rm|detach|interactive|tty|init|privileged|read-only|replace|publish-all"
    r"|no-healthcheck|oom-kill-disable|sig-proxy|quiet)"
)
ETCD_IMAGE = re.compile(r"(?:.*/)?etcd(?:-(?:amd64|arm64|arm))?(?:[:@].*)?", re.IGNORECASE)


class WrittenMount(Struct, frozen=True):
    source: str
    target: str
    volume: str = ""  # of a pod

    def may_hold(self, path: str) -> bool:
        return f"{path}/".startswith(f"{self.target}/") or "$" in self.target


class Container(Struct, frozen=True):
    """`commands`: its own, or those that its shell runs. Without a program of its own, the word of
    the image stands for etcd. `files`: the environment files that it reads."""

    commands: tuple[ScriptCommand, ...]
    variables: tuple[Setting, ...]
    image: str
    node: Node
    files: tuple[str, ...] = ()
    is_complete: bool = True  # False if it gets variables that are not written here
    is_list: bool = True  # each word is an item of a list
    service: str = ""  # of a Compose file
    spec: Node | None = None  # of its pod
    replicas: str = ""

    @property
    def volumes(self) -> Node | None:
        return child(self.node, "volumeMounts") or child(self.node, "volumes")

    @property
    def mounts(self) -> tuple[WrittenMount, ...]:
        return tuple(map(_mount, elements(self.volumes)))


def _mount(volume: Node) -> WrittenMount:
    """Read that of a pod, or Compose's long or short form."""
    if target := child(volume, "mountPath") or child(volume, "target"):
        source = child(volume, "subPath") or child(volume, "source")
        return WrittenMount(
            scalar(source), scalar(target).rstrip("/"), scalar(child(volume, "name"))
        )
    return short_mount(scalar(volume))


def short_mount(text: str) -> WrittenMount:
    """Read `SOURCE:TARGET:MODE`, or the `source=…,target=…` of `--mount`."""
    if target := re.search(r"(?:^|,)(?:target|destination|dst)=([^,]*)", text):
        source = re.search(r"(?:^|,)(?:source|src)=([^,]*)", text)
        return WrittenMount(source[1] if source else "", target[1].rstrip("/"))
    outside, _, inside = re.sub(r":[a-zZ,]+$", "", text).rpartition(":")
    return WrittenMount(outside, inside.rstrip("/"))


def containers(fragment: Fragment, tree: Node | None) -> Iterator[Container]:
    if fragment.kind is FragmentKind.COMPOSE:
        for name, _, service in items(child(tree, "services")):
            found = _container(fragment, service, ("entrypoint", "command"), "environment")
            yield replace(found, service=name)
        return
    for pod, node in _pod_containers(tree):
        container = _container(fragment, node, ("command", "args"), "env")
        yield replace(container, spec=pod, replicas=scalar(child(tree, "spec", "replicas")))


def _pod_containers(node: Node | None) -> Iterator[tuple[Node | None, Node]]:
    """At any depth: in a pod, a StatefulSet, a CronJob or a list of objects."""
    for each in elements(node):
        yield from _pod_containers(each)
    for key, _, value in items(node):
        if key in ("containers", "initContainers"):
            yield from ((node, each) for each in elements(value))
        else:
            yield from _pod_containers(value)


def _container(fragment: Fragment, node: Node, keys: tuple[str, str], variables: str) -> Container:
    parts = [part for key in keys if (part := child(node, key)) is not None]
    nodes = [each for part in parts for each in elements(part) or [part]]
    words = [word for part in parts for word in _words(fragment, part)]
    image = child(node, "image")
    settings = tuple(container_variables(fragment, child(node, variables)))
    is_list = not any(isinstance(part, ScalarNode) for part in parts)
    is_complete = child(node, "extends") is None
    commands: tuple[ScriptCommand, ...] = (ScriptCommand(tuple(words)),) if words else ()
    if script := script_of(words):
        source = next(
            (each for each in nodes if place_of(fragment, each).start == script.start), None
        )
        commands, is_list = _script(fragment, script, source), False
    elif image is not None and runs_its_own_etcd(scalar(image), words, settings):
        place = place_of(fragment, image)
        commands = (ScriptCommand((Word("etcd", place.start, place.end), *words)),)
        is_complete = False  # the image may add options
    named = child(node, "env_file")
    files = [
        scalar(child(each, "path") or each)
        for each in (elements(named) or [named] if named else [])
    ]
    return Container(commands, settings, scalar(image), node, tuple(files), is_complete, is_list)


def runs_its_own_etcd(image: str, words: Sequence[Word], variables: Sequence[Setting]) -> bool:
    """It is called etcd, or gets options that only etcd has."""
    if words and not words[0].text.startswith("-"):
        return False
    given = (*(word.text for word in words), *(each.written for each in variables))
    return bool(ETCD_IMAGE.fullmatch(image)) or any(map(OF_MEMBERS.match, given))


def script_of(words: Sequence[Word]) -> Word | None:
    """The word after `sh -c`, also after `bash -ec` and `sh -e -c`."""
    if not words or basename(words[0].text) not in SHELLS:
        return None
    for before, word in pairwise(words[1:]):
        if re.fullmatch(r"-[a-z]*c", before.text):
            return word
    return None


def _script(fragment: Fragment, word: Word, node: Node | None) -> tuple[ScriptCommand, ...]:
    if isinstance(node, ScalarNode):
        return _commands(fragment, node)
    text = fragment.text[word.start + 1 : word.end - 1].replace("\n", " ")
    return commands_in(text, word.start + 1)


def _commands(fragment: Fragment, node: ScalarNode) -> tuple[ScriptCommand, ...]:
    """Of a text in YAML. Only after `|` does the end of a line stay one."""
    place = place_of(fragment, node)
    start, text = place.start, fragment.text[place.start : place.end]
    if node.style in ("|", ">"):
        head, _, text = text.partition("\n")
        start += len(head) + 1
    elif node.style in ("'", '"'):
        start, text = start + 1, text[1:-1]
    if node.style != "|":
        text = text.replace("\\\n", "  ").replace("\n", " ")
    return commands_in(text, start)


def _words(fragment: Fragment, node: Node) -> Iterator[Word]:
    """Compose splits a text into words, but knows neither comments nor continued lines."""
    if isinstance(node, ScalarNode):
        marks = re.compile(r"\s*(#)" if node.style == '"' else r"\s*([#\\])")
        for word in (word for command in _commands(fragment, node) for word in command.words):
            yield word
            if mark := marks.match(fragment.text, word.end, place_of(fragment, node).end):
                yield Word("\\", *mark.span(1))  # "#" would count as a placeholder
    for each in elements(node):
        place, text = place_of(fragment, each), scalar(each)
        yield Word(text, place.start, place.end, "$" in text)


def container_variables(fragment: Fragment, node: Node | None) -> Iterator[Setting]:
    """A map or a list of NAME=value in Compose; a list of names and values in Kubernetes."""
    for name, key, value in items(node):
        place = place_of(fragment, key).until(place_of(fragment, value))
        value_place = place_of(fragment, value).part(scalar(value))
        text = scalar(value) or "$"  # without a value, it is that of the caller
        yield variable_setting(name, text, name, value_place, place, with_separator(place))
    for each in elements(node):
        place = place_of(fragment, each)
        if "=" in scalar(each):
            setting = assignment(fragment, Word(scalar(each), place.start, place.end))
            yield replace(setting, whole=with_separator(place))
        elif name := scalar(child(each, "name")):
            yield _pod_variable(fragment, each, name)


def _pod_variable(fragment: Fragment, node: Node, name: str) -> Setting:
    value = child(node, "value")
    parts = [place_of(fragment, part) for _, key, each in items(node) for part in (key, each)]
    is_flow = isinstance(node, MappingNode) and node.flow_style
    place = place_of(fragment, node) if is_flow else parts[0].until(parts[-1])
    text = "$" if value is None else scalar(value)  # valueFrom
    value_place = place if value is None else place_of(fragment, value).part(text)
    return variable_setting(name, text, name, value_place, place, with_separator(place))


class ContainerRun(Struct, frozen=True):
    """`docker run`: what runs in the container, and the variables that it gets."""

    words: tuple[Word, ...]
    variables: tuple[Setting, ...]
    image: str
    is_complete: bool
    files: tuple[str, ...]  # of --env-file
    mounts: tuple[WrittenMount, ...]


def container_run(fragment: Fragment, words: Sequence[Word]) -> ContainerRun | None:
    is_engine = len(words) >= 3 and basename(words[0].text) in RUNTIMES
    if not is_engine or words[1].text not in ("run", "create", "exec"):
        return None
    at, variables, is_complete = 2, [], words[1].text != "exec"
    program: tuple[Word, ...] = ()
    files: tuple[str, ...] = ()
    mounts: tuple[WrittenMount, ...] = ()
    while at + 1 < len(words) and words[at].text.startswith("-"):
        option, equals, attached = words[at].text.partition("=")
        last = at if equals or SWITCH.fullmatch(option) else at + 1
        value = words[last]
        if equals:
            value = replace(value, text=attached, start=value.start + len(option) + 1)
        if option in ("-e", "--env") and "=" in value.text:
            whole = fragment.place(words[at - 1].end, value.end)
            variables.append(replace(assignment(fragment, value), whole=whole))
        elif option in ("-e", "--env") and value.text.startswith("ETCD_"):
            is_complete = False  # it has the value of the caller
        elif option == "--entrypoint":
            program = (value,)
        elif option == "--env-file":
            files += (value.text,)
        elif option in ("-v", "--volume", "--mount"):
            mounts += (short_mount(value.text),)
        elif option == "--volumes-from":
            mounts += (WrittenMount("", "$"),)
        at = last + 1
    if at >= len(words):
        return None
    image, inner = words[at], (*program, *words[at + 1 :])
    if words[1].text != "exec" and runs_its_own_etcd(image.text, inner, variables):
        inner, is_complete = (replace(image, text="etcd"), *inner), False
    return ContainerRun(
        inner, tuple(variables), image.text, is_complete and not files, files, mounts
    )
