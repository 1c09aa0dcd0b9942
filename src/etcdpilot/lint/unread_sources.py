"""Names what the given files refer to, and `lint` has not seen: files, objects and values."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from posixpath import basename

from msgspec import Struct

from etcdpilot.lint.container_commands import ETCD_IMAGE, SHELLS, Container, WrittenMount
from etcdpilot.lint.etcd_starts import ShellCommand, Texts, starts_member
from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.pod_manifest_rules import data_path
from etcdpilot.lint.start_settings import EtcdStart, Setting, known
from etcdpilot.lint.texts import TEMPLATE_PART, Document, Place, without_template_suffix
from etcdpilot.lint.yaml_files import (
    BrokenYamlError,
    child,
    elements,
    parse,
    place_of,
    scalar,
)
from etcdpilot.model.etcd.etcd_options import option
from etcdpilot.model.spec import containers

TLS_FILES = ("cert-file", "key-file", "ca-file", "crl-file")
TOOLS = ("etcdctl", "etcdutl", "etcdpilot")
INCLUDE = re.compile(r"\{%[-+]?\s*(?:include|extends)\b")
OLD_RELEASE = re.compile(r"etcd(?:-a\w+)?:v?(2\.\d|3\.[0-3])\b")
WORD_VARIABLE = re.compile(r"\$[{(]?(\w+)")


class UnreadSource(Struct, frozen=True):
    """`is_needed`: etcd may get options from there, and the user can pass it. Else it is a note."""

    place: Place
    why: str
    is_needed: bool = True


def file_name(path: str) -> str:
    return without_template_suffix(basename(path))


def written(place: Place) -> str:
    return " ".join(place.text.split()).strip("\"'")[:200]


class UnreadSources:
    """`absent`: optional files of which it is known that they do not exist."""

    def __init__(self, texts: Texts, absent: Collection[str] = ()) -> None:
        self.texts, self.absent = texts, absent
        self.given = {file_name(each.name) for each in texts.documents}
        self.given |= {file_name(each.path) for each in texts.fragments if each.path}
        self.kinds = {each.kind for each in texts.fragments}
        self.unnamed = {(x.document, x.kind) for x in texts.fragments if not x.path}
        self.starts = {each.place: each for each in texts.starts}
        self.with_options = {each.fragment for each in texts.starts}
        self.holders = {each.name for start in texts.starts for each in start.passed_on}
        self.mounts = {start.place: run.mounts for start, run in texts.runs}
        self.mounts |= {start.place: each.mounts for start, each in texts.containers}

    def __iter__(self) -> Iterator[UnreadSource]:
        texts = self.texts
        for start, path in texts.named_files:
            yield from self.environment_file(start.fragment, start.place, path)
        for start in texts.starts:
            yield from self.configuration_file(start)
        for command in texts.commands:
            yield from (
                self.arguments(command) if starts_member(command.words) else self.script(command)
            )
        for start, container in texts.containers:
            yield from self.inherited(start.fragment, container)
            yield from self.of_image(start, container.image, container.mounts)
            yield from unkept_data(start, container)
        for start, run in texts.runs:
            yield from self.of_image(start, run.image, run.mounts)
        for fragment, container in texts.other_containers:
            yield from self.hidden_start(fragment, container)
        for fragment in texts.fragments:
            yield from self.includes(fragment)
        yield from self.wrappers()
        yield from unknown_values(texts.starts)

    def has(self, path: str, mounts: Sequence[WrittenMount] = ()) -> bool:
        """A mounted file can have another name outside of its container."""
        names = (path, *(each.source for each in mounts if each.target == path))
        return any(file_name(each) in self.given for each in names)

    def environment_file(
        self, reader: Fragment, place: Place, entry: str
    ) -> Iterator[UnreadSource]:
        unit = file_name(reader.path).removesuffix(".service").partition("@")[0]
        path = entry.lstrip("-")
        path = re.sub("%[pN]", lambda _: unit, path) if unit.strip("-") else path
        if self.has(path) or (entry.startswith("-") and path in self.absent):
            return
        is_any = known(file_name(path)) is None and FragmentKind.ENVIRONMENT in self.kinds
        if not is_any and (reader.document, FragmentKind.ENVIRONMENT) not in self.unnamed:
            condition = " if it exists" if entry.startswith("-") else ""
            path = re.sub(r"\$_+", "…", path)
            why = f"its environment file {path} was not read; pass that too{condition}"
            yield UnreadSource(place, why, is_needed=not condition)

    def configuration_file(self, start: EtcdStart) -> Iterator[UnreadSource]:
        setting = start.find("config-file")
        if setting is None or setting.value == "" or start.is_configuration_file:
            return
        path = setting.value or written(setting.value_place)
        is_any = known(file_name(path)) is None and FragmentKind.CONFIG in self.kinds
        is_shown = (start.place.document, FragmentKind.CONFIG) in self.unnamed
        if not (self.has(path, self.mounts.get(start.place, ())) or is_any or is_shown):
            why = f"etcd takes all its options from {path}, which was not read; pass that too, under that name"
            yield UnreadSource(setting.place, why)

    def arguments(self, command: ShellCommand) -> Iterator[UnreadSource]:
        """Name the words of a start that stand for any number of flags, such as "$@"."""
        program, *places = (command.place(x) for x in command.words)
        if program not in self.starts:
            return
        start = self.starts[program]
        ends = {each.place.end for each in start.settings}
        empty = {each.name for each in command.environment if each.value == ""}
        for word, place in zip(command.words[1:], places, strict=True):
            if place.end in ends or known(word.text) is not None or word.text.startswith("-"):
                continue
            name = WORD_VARIABLE.match(word.text)
            if name and (name[1] in self.holders or name[1] in empty):
                continue
            why = f"it is not known which flags {written(place)} stands for"
            yield UnreadSource(place, why, is_needed=False)

    def script(self, command: ShellCommand) -> Iterator[UnreadSource]:
        """Name the scripts that a start of etcd reads, and those with etcd in their name."""
        words, is_sourced = command.words, command.program in (".", "source")
        if is_sourced or command.program in SHELLS:
            words = tuple(each for each in words[1:] if not each.text.startswith("-"))
        if not words or self.has(words[0].text):
            return
        name = file_name(words[0].text)
        is_for_etcd = "etcd" in words[0].text if is_sourced else re.search(r"etcd.*\.sh$", name)
        is_script = command.fragment.kind is FragmentKind.SHELL
        if (is_for_etcd and is_script) or (is_sourced and command.fragment in self.with_options):
            place = command.place(words[0])
            yield UnreadSource(place, f"{written(place)} was not read; pass that too")

    def wrappers(self) -> Iterator[UnreadSource]:
        """Name what a unit of etcd runs in its place, and what a drop-in lacks."""
        starting = {each.fragment for each in self.texts.starts if each.last_word}
        for unit in self.texts.units:
            fragment, description = unit.fragment, unit.find("Description")
            is_etcds = re.match(r"etcd(?:[\d@.]|-member|-server)", file_name(fragment.path)) or (
                description and re.fullmatch(r"(?i)etcd(?: server| service)?", description.value)
            )
            if fragment in starting or not (is_etcds or fragment in self.with_options):
                continue
            for entry in unit.all("EnvironmentFile"):
                yield from self.environment_file(fragment, entry.place, entry.value)
            for entry in unit.all("ExecStart"):
                if not any(self.has(each.strip("\"'")) for each in entry.value.split()):
                    yield not_followed(entry.value_place)
            if fragment in self.with_options and not unit.all("ExecStart"):
                why = "this drop-in was checked by itself, and not together with its unit"
                yield UnreadSource(fragment.place(fragment.start, fragment.start), why, False)

    def inherited(self, fragment: Fragment, container: Container) -> Iterator[UnreadSource]:
        for source in elements(child(container.node, "envFrom")):
            if self.texts.config_maps.variables(source) is None:
                secret = child(source, "secretRef", "name")
                place = place_of(
                    fragment, secret or child(source, "configMapRef", "name") or source
                )
                why = f"the variables of the {'Secret' if secret else 'ConfigMap'} {written(place)} were not read"
                can_be_read = not secret and not child(source, "prefix")
                why += "; pass its manifest too" if can_be_read else ""
                yield UnreadSource(place, why, is_needed=can_be_read)
        if base := child(container.node, "extends"):
            service, file = scalar(child(base, "service") or base), scalar(child(base, "file"))
            why = (
                f"what it takes from the service {service}{file and ' in '}{file} was not merged; "
                "check the output of `docker compose config`"
            )
            yield UnreadSource(place_of(fragment, base), why)
        if build := child(container.node, "build"):
            why = "its Dockerfile was not read, and may set options"
            yield UnreadSource(place_of(fragment, build), why, is_needed=False)

    def of_image(
        self, start: EtcdStart, image: str, mounts: Sequence[WrittenMount]
    ) -> Iterator[UnreadSource]:
        if old := OLD_RELEASE.search(image):
            why = f"its image has etcd {old[1]}, and the rules are those of 3.4 and later"
            yield UnreadSource(start.place, why, is_needed=False)
        for mount in mounts if "bitnami" in image and not start.find("config-file") else ():
            files = [
                x for x in containers.CONFIG_FILES if known(mount.target) and mount.may_hold(x)
            ]
            if files and not any(self.has(each, mounts) for each in files):
                why = f"the configuration in {mount.source or mount.target} was not read; pass that too"
                yield UnreadSource(start.place, why)

    def hidden_start(self, fragment: Fragment, container: Container) -> Iterator[UnreadSource]:
        """Name the command of a container that seems to be a member, and shows no start."""
        name = container.service or scalar(child(container.node, "name"))
        is_named_so = re.fullmatch(r"etcd[-_]?\d*", name)
        if not (is_named_so or ETCD_IMAGE.fullmatch(container.image)):
            return
        words = [word for command in container.commands for word in command.words]
        if any(file_name(each.text) in (*TOOLS, "grpc-proxy", "gateway") for each in words):
            return
        place = place_of(fragment, container.node)
        yield from self.inherited(fragment, container)
        for path in container.files:
            yield from self.environment_file(fragment, place, path)
        if not words:
            yield UnreadSource(place, f"it is not known how the image of {name} starts etcd")
        elif not any(self.has(each.text, container.mounts) for each in words):
            last = container.commands[-1].words
            if is_named_so or any(each.text.endswith(".sh") for each in last):
                yield not_followed(
                    fragment.place(last[0].start, last[0].end), [x.text for x in last]
                )

    def includes(self, fragment: Fragment) -> Iterator[UnreadSource]:
        if fragment.kind is FragmentKind.COMPOSE and "include" in fragment.own_text:
            with suppress(BrokenYamlError):
                for entry in (
                    x for tree in parse(fragment) for x in elements(child(tree, "include"))
                ):
                    paths = child(entry, "path") or entry
                    for path in elements(paths) or [paths]:
                        if not self.has(scalar(path)):
                            why = f"the included {scalar(path)} was not read; pass that too"
                            yield UnreadSource(place_of(fragment, path), why)
        if fragment not in self.with_options or not fragment.document.is_template:
            return
        parts = list(TEMPLATE_PART.finditer(fragment.document.text, fragment.start, fragment.end))
        if parts:
            why = "this template was not filled in; also check what it produces"
            yield UnreadSource(fragment.place(*parts[0].span()), why, is_needed=False)
        for part in parts:
            if INCLUDE.match(part[0]):
                place = fragment.place(*part.span())
                yield UnreadSource(place, f"{written(place)} was not followed")


def not_followed(place: Place, words: Sequence[str] = ()) -> UnreadSource:
    command = " ".join(words)[:200] or written(place)
    return UnreadSource(
        place, f"it is not known how `{command}` starts etcd; if that is a script, pass it too"
    )


def unkept_data(start: EtcdStart, container: Container) -> Iterator[UnreadSource]:
    """Only its author knows whether a member without a lasting volume is meant for a test."""
    volumes = elements(child(container.spec, "volumes"))
    emptied = {scalar(child(x, "name")) for x in volumes if child(x, "emptyDir")}
    path = data_path(start, container.image)
    holding = [each for each in container.mounts if path and each.may_hold(path)]
    may_inherit = child(container.node, "extends") or child(container.node, "volumes_from")
    why = ""
    if holding and all(each.volume in emptied for each in holding):
        why = "its data is in an emptyDir, and is deleted with the pod; that suits only a test"
    elif not container.mounts and not may_inherit:
        why = "it has no volume, so its data is deleted with the container; that suits only a test"
    elif container.mounts and not path.startswith("/") and not start.is_complete:
        why = "its data directory is not known, so it was not checked that a volume holds it"
    if why and not start.fragment.document.has_branches:
        yield UnreadSource(place_of(start.fragment, container.node), why, is_needed=False)


def unknown_values(starts: Sequence[EtcdStart]) -> Iterator[UnreadSource]:
    """Yield one line for the unknown values of each file, and one for its certificates."""
    unknown: defaultdict[Document, list[Setting]] = defaultdict(list)
    certificates: defaultdict[Document, list[Setting]] = defaultdict(list)
    for setting in (x for start in starts for x in start.settings if option(x.option)):
        if setting.value is None:
            unknown[setting.place.document].append(setting)
        elif setting.value and setting.option.endswith(TLS_FILES):
            certificates[setting.place.document].append(setting)
    for settings in unknown.values():
        names = ", ".join(dict.fromkeys(each.name for each in settings))
        why = f"these options get their values elsewhere, so only their names were checked: {names}"
        yield UnreadSource(settings[0].place, why, is_needed=False)
    for settings in certificates.values():
        paths = ", ".join(dict.fromkeys(each.value or "" for each in settings))
        why = f"certificates and keys were not read: {paths}"
        yield UnreadSource(settings[0].place, why, is_needed=False)
