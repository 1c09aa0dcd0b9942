"""Go's text/template in Python. It does not depend on etcd, and has no side effects.

    template = Template.parse("t.tmpl", "{{range .hosts}}{{.}};{{end}}")
    template.render(string_map({"hosts": strings(["a", "b"])}))      # "a;b;"

`values` tells how Go's types are written in Python, `functions` how to give a template functions of
one's own.
"""

from collections.abc import Mapping

from msgspec import Struct

from etcdpilot.libs.gotemplate.builtins import BUILTINS
from etcdpilot.libs.gotemplate.functions import function, functions
from etcdpilot.libs.gotemplate.parser import Parsed, parse
from etcdpilot.libs.gotemplate.template_errors import (
    ExecutionError,
    FunctionError,
    ParseError,
    TemplateError,
)
from etcdpilot.libs.gotemplate.template_executor import Limits, execute
from etcdpilot.libs.gotemplate.values import NO_VALUE, Func, Value, anything, string_map, strings

__all__ = [
    "NO_VALUE",
    "ExecutionError",
    "FunctionError",
    "Limits",
    "ParseError",
    "Template",
    "TemplateError",
    "anything",
    "function",
    "functions",
    "string_map",
    "strings",
]


class Template(Struct, frozen=True):
    """A template that has been read, with the functions that it may call."""

    parsed: Parsed
    functions: Mapping[str, Func]

    @classmethod
    def parse(cls, name: str, text: str, functions: Mapping[str, Func] | None = None) -> Template:
        """Raises ParseError. In `text`, bytes that are not UTF-8 are surrogate escapes."""
        known = {**BUILTINS, **(functions or {})}
        return cls(parse(name, text, known.keys()), known)

    def render(self, data: Value = None, limits: Limits | None = None) -> str:
        """Returns the output. Raises ExecutionError."""
        return execute(
            self.parsed, NO_VALUE if data is None else data, self.functions, limits or Limits()
        )
