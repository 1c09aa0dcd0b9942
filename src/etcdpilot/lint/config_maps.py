"""Reads the ConfigMaps among the given manifests: their variables, and the files in them."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from yaml import Node, ScalarNode

from etcdpilot.lint.containers import container_variables
from etcdpilot.lint.fragments import IN_YAML, Fragment, FragmentKind, kind_of_text
from etcdpilot.lint.manifests import (
    BrokenYamlError,
    child,
    elements,
    items,
    parse,
    place_of,
    scalar,
)
from etcdpilot.lint.settings import Setting


class ConfigMaps:
    def __init__(self, fragments: Sequence[Fragment]) -> None:
        self._data: list[tuple[str, Fragment, Node | None]] = []
        for fragment in fragments:
            if fragment.kind in IN_YAML and "ConfigMap" in fragment.own_text:
                with suppress(BrokenYamlError):  # it is reported with the containers
                    self._add(fragment, parse(fragment))
        self._by_name = {name: (fragment, data) for name, fragment, data in self._data}

    def _add(self, fragment: Fragment, objects: list[Node]) -> None:
        for each in objects:
            self._add(fragment, elements(child(each, "items")))
            if scalar(child(each, "kind")) == "ConfigMap":
                name = scalar(child(each, "metadata", "name"))
                self._data.append((name, fragment, child(each, "data")))

    def variables(self, source: Node) -> list[Setting] | None:
        """Return what an entry of `envFrom` sets, or None if that is not known."""
        name = scalar(child(source, "configMapRef", "name"))
        if not name or name not in self._by_name or child(source, "prefix"):
            return None
        return list(container_variables(*self._by_name[name]))

    def files(self) -> Iterator[Fragment]:
        """Only after `|` does a file stand in the manifest as it is."""
        for _, outer, data in self._data:
            for name, _, value in items(data):
                if not isinstance(value, ScalarNode) or value.style != "|" or not value.value:
                    continue
                kind, place = kind_of_text(value.value, name), place_of(outer, value)
                is_script = name.endswith(".sh") and "etcd" in value.value
                if kind and (is_script or kind in (FragmentKind.CONFIG, FragmentKind.ENVIRONMENT)):
                    span = outer.text.find("\n", place.start) + 1, place.whole_lines.end
                    yield Fragment(outer.document, kind, *span, name, outer.text, outer.is_example)
