"""Edits the keys of one service of Compose, and leaves the rest of its files as it is written."""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from copy import replace

import yaml

from etcdpilot.libs.yaml_text import LOADER, require_small
from etcdpilot.lint.yaml_files import child, items
from etcdpilot.model.state.installed import StartFile

Files = tuple[StartFile, ...]


class ServiceKey:
    """Stands for a key in the last file that has it, or else for the place to add it.

    The methods return all files. They are unchanged if the key is not written in a known way.
    """

    def __init__(self, files: Sequence[StartFile], name: str) -> None:
        self.files, self.name = tuple(files), name
        self.file: StartFile | None = None
        self.text = ""  # its whole lines
        for file in files:
            with suppress(yaml.YAMLError):
                require_small(file.text)
                self._look_in(file)

    def _look_in(self, file: StartFile) -> None:
        """A key that `<<` merges in belongs to other services too, so it is left alone."""
        service = child(yaml.compose(file.text, LOADER), "services", file.service)
        if not isinstance(service, yaml.MappingNode) or service.flow_style:
            return
        keys = [key for key, _ in service.value]
        own = next((key for key in keys if key.value == self.name), None)
        if own or not self.text:
            mark = (own or keys[-1]).start_mark
            self.file, self.indent, self.start = file, " " * mark.column, mark.index - mark.column
            self.is_merged = not own and any(name == self.name for name, *_ in items(service))
            lines = re.match(rf".*(\n+{self.indent}[ #-].*)*\n?", file.text[self.start :])
            self.text = lines[0] if own and lines else ""

    def _written(self, text: str) -> Files:
        if self.file is None or re.search(r" &\w", self.text):  # other services use an anchor
            return self.files
        old = self.file.text
        new = old[: self.start] + text + old[self.start + len(self.text) :]
        return tuple(replace(x, text=new) if x is self.file else x for x in self.files)

    def removed(self) -> Files:
        return self._written("")

    def substituted(self, pattern: str, replacement: str) -> Files:
        return self._written(re.sub(pattern, replacement, self.text, flags=re.MULTILINE))

    def with_value(self, value: str) -> Files:
        return self._written(f"{self.indent}{self.name}: {value}\n") if self.file else self.files

    def with_variable(self, name: str, value: str) -> Files:
        """Add it first, to a list or a map with one item in each line."""
        if self.file and not (self.text or self.is_merged):
            return self._written(f"{self.indent}{self.name}:\n{self.indent}  - {name}={value}\n")
        item = f"- {name}={value}" if " - " in self.text else f"{name}: {json.dumps(value)}"
        return self.substituted(r"\A(.*:\n)( +)", rf"\1\2{item}\n\2")

    def with_mount(self, source: str, target: str) -> Files:
        """Put it in the place of any mount at that target."""
        if (
            self.file is None
            or self.is_merged
            or re.search(rf"target: \W?{re.escape(target)}", self.text)
        ):
            return self.files
        mount = f"{source}:{target}"
        old = rf"""(?<=[ \["'])([^\s\[,"']+:)?{re.escape(target)}/?(?=[\s\]:,"']|$)(?!:/)"""
        if re.search(old, self.text):
            return self.substituted(old, mount)
        if not self.text:
            return self.with_value(json.dumps([mount]))
        if "[" in self.text.partition("\n")[0]:
            return self.substituted(r"\A(.*?\[)", rf'\1"{mount}", ')
        return self.substituted(r"\A(.*\n)(?= *-)( *)", rf"\1\2- {mount}\n\2")
