"""Python functions for templates. Each has a Go signature, with which calls are checked."""

from collections.abc import Callable, Mapping

from etcdpilot.libs.gotemplate import values
from etcdpilot.libs.gotemplate.values import Func, GoType, Value

_NAMES: dict[str, GoType] = {
    **{of.text: of for of in values.BASIC},
    "any": values.ANY,
    "value": values.VALUE,
}


def parse_type(text: str) -> GoType:
    """A type by its text: `int`, `[]string`, `map[string]any`; raises KeyError for others."""
    if text.startswith("[]"):
        return values.slice_of(parse_type(text[2:]))
    if text.startswith("map["):
        key, _, elem = text[4:].partition("]")
        return values.map_of(parse_type(key), parse_type(elem))
    return _NAMES[text]


def function(parameters: str, call: Callable[..., Value]) -> Func:
    """`function("string, ...any", f)`: with Go's types of the parameters."""
    types = (parse_type(text.strip(".,")) for text in parameters.split())
    return Func(tuple(types), call, variadic="..." in parameters)


def functions(of: Mapping[str, tuple[str, Callable[..., Value]]]) -> dict[str, Func]:
    """Several at once: name → (parameters, function)."""
    return {name: function(parameters, call) for name, (parameters, call) in of.items()}
