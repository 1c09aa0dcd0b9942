"""`dataclass(frozen=True, slots=True)` that takes a small part of the time to define a class.

The standard library writes and compiles up to seven methods for each class. A command defines more
than a hundred classes before it does anything, which took a third of the time of `status`. Here all
classes share their methods, and the functions of the module `dataclasses` work with them.
(msgspec defines classes as quickly, but importing it takes longer than that saves.)
"""

from __future__ import annotations

import dataclasses
import inspect
from dataclasses import MISSING, Field, FrozenInstanceError
from operator import attrgetter
from typing import TYPE_CHECKING, Any, ClassVar, get_origin

if TYPE_CHECKING:
    # Type checkers treat both alike.
    from dataclasses import dataclass as dataclass
else:

    def dataclass(*, frozen, slots):
        """For classes whose instances never change."""
        if not (frozen and slots):
            raise TypeError("for other classes there is dataclasses.dataclass")
        return define


SELDOM = 100  # after so many instances, a faster `__init__` is compiled


def define(kind: Any) -> Any:
    """The class again, with slots and methods."""
    own = [
        name
        for name, annotation in inspect.get_annotations(kind).items()
        if not is_class_variable(annotation)
    ]
    earlier = getattr(kind, "__match_args__", ())
    names = (*earlier, *(name for name in own if name not in earlier))
    defaults = dict(getattr(kind, "__defaults__", {}))
    content = dict(kind.__dict__)
    for name in own:
        if name in content:
            defaults[name] = content.pop(name)
    for name in ("__dict__", "__weakref__"):
        content.pop(name, None)
    content |= {
        "__qualname__": kind.__qualname__,
        "__slots__": tuple(name for name in own if name not in earlier),
        "__match_args__": names,
        "__defaults__": defaults,
        "__dataclass_fields__": FIELDS,
        "__signature__": SIGNATURE,
    }
    ignored = [name for name, each in defaults.items() if not of_field(each, "compare", True)]
    compared = [name for name in names if name not in ignored]
    methods = SHARED | comparing(attrgetter(*compared) if compared else type)
    made = type(kind)(kind.__name__, kind.__bases__, methods | content)
    if "__init__" not in content:
        made.__init__ = initializer(made, names, defaults)
    return made


def is_class_variable(annotation: object) -> bool:
    if isinstance(annotation, str):
        return annotation.startswith("ClassVar")
    return annotation is ClassVar or get_origin(annotation) is ClassVar


def field_names(kind: Any) -> tuple[str, ...]:
    """Name the fields of any dataclass. For ours, this avoids the slow first call of `fields`."""
    if "__defaults__" in vars(kind):
        return tuple(kind.__match_args__)
    return tuple(each.name for each in dataclasses.fields(kind))


def comparing(values: Any) -> dict[str, Any]:
    """The methods that compare instances by their `values`."""

    def __eq__(self: Any, other: object) -> bool:
        if other.__class__ is not self.__class__:
            return NotImplemented
        return bool(values(self) == values(other))

    def __hash__(self: Any) -> int:
        return hash(values(self))

    return {"__eq__": __eq__, "__hash__": __hash__}


def initializer(made: Any, names: tuple[str, ...], defaults: dict[str, Any]) -> Any:
    """`__init__`, which needs the slots of the finished class."""
    checked = hasattr(made, "__post_init__")
    simple = not checked and Field not in map(type, defaults.values())
    seldom = iter(range(SELDOM))

    def __init__(self: Any, *given: Any, **named: Any) -> None:
        if simple and next(seldom, None) is None:
            made.__init__ = written_out(made, names, defaults)
        if named or len(given) != len(names):
            given = arguments(made.__name__, names, defaults, given, named)
        for name, value in zip(names, given, strict=True):
            object.__setattr__(self, name, value)
        if checked:
            self.__post_init__()

    return __init__


def written_out(made: Any, names: tuple[str, ...], defaults: dict[str, Any]) -> Any:
    """`__init__` with one line for each field. It takes a quarter of the time of the common one.
    Compiling it takes as long as creating a hundred values."""
    defaulted = [f"{name}=defaults[{name!r}]" if name in defaults else name for name in names]
    lines = [f"    write_{name}(self, {name})" for name in names]
    scope = {"__name__": __name__, "defaults": defaults}
    scope |= {f"write_{name}": getattr(made, name).__set__ for name in names}
    exec("\n".join((f"def __init__(self, {', '.join(defaulted)}):", *lines, "    pass")), scope)  # noqa: S102
    return scope["__init__"]


def arguments(
    kind: str,
    names: tuple[str, ...],
    defaults: dict[str, Any],
    given: tuple[Any, ...],
    named: dict[str, Any],
) -> tuple[Any, ...]:
    """One for each field; TypeError where that is not possible."""
    if len(given) > len(names):
        raise TypeError(f"{kind}() takes {len(names)} arguments, and {len(given)} were given")
    found = list(given)
    for name in names[len(given) :]:
        value = named.pop(name) if name in named else default(defaults.get(name, MISSING))
        if value is MISSING:
            raise TypeError(f"{kind}() missing required argument: {name!r}")
        found.append(value)
    if named:
        raise TypeError(f"{kind}() got an unexpected argument: {next(iter(named))!r}")
    return tuple(found)


def default(given: Any) -> Any:
    """The value for a field that was not given; MISSING where it has to be."""
    if isinstance(given, Field):
        return given.default if given.default_factory is MISSING else given.default_factory()
    return given


def of_field(given: Any, name: str, otherwise: bool) -> Any:
    return getattr(given, name) if isinstance(given, Field) else otherwise


def __repr__(self: Any) -> str:
    defaults = self.__defaults__
    shown = [name for name in self.__match_args__ if of_field(defaults.get(name), "repr", True)]
    return f"{type(self).__qualname__}({', '.join(f'{name}={getattr(self, name)!r}' for name in shown)})"


def __reduce__(self: Any) -> tuple[type, tuple[Any, ...]]:
    """To copy and to pickle."""
    return type(self), tuple(getattr(self, name) for name in self.__match_args__)


def __setattr__(self: Any, name: str, value: object) -> None:
    raise FrozenInstanceError(f"cannot assign to field {name!r}")


def __delattr__(self: Any, name: str) -> None:
    raise FrozenInstanceError(f"cannot delete field {name!r}")


SHARED = {each.__name__: each for each in (__repr__, __reduce__, __setattr__, __delattr__)}


class Fields:
    """What the functions of the module `dataclasses` read. Computed when one of them first asks."""

    def __get__(self, instance: object, made: Any) -> Any:
        annotations: dict[str, Any] = {}
        for each in reversed(made.__mro__):
            annotations |= inspect.get_annotations(each)
        # That module takes ten times as long for a class that is frozen or has no description,
        # and twice as long with annotations that are texts.
        content = made.__defaults__ | {
            "__annotations__": dict.fromkeys(made.__match_args__, object),
            "__module__": made.__module__,
            "__doc__": made.__name__,
        }
        plain: Any = dataclasses.dataclass(init=False, repr=False, eq=False)(
            type(made.__name__, (), content)
        )
        for name, each in plain.__dataclass_fields__.items():
            each.type = annotations[name]
        plain.__dataclass_params__.frozen = True
        made.__dataclass_params__ = plain.__dataclass_params__
        made.__dataclass_fields__ = plain.__dataclass_fields__
        return made.__dataclass_fields__


class LazySignature:
    """The parameters of a class, for `help` and the like. Computed when somebody asks."""

    def __get__(self, instance: object, kind: Any) -> Any:
        def parameter(each: Any) -> inspect.Parameter:
            value = each.default_factory if each.default is MISSING else each.default
            return inspect.Parameter(
                each.name,
                inspect.Parameter.KEYWORD_ONLY
                if each.kw_only
                else inspect.Parameter.POSITIONAL_OR_KEYWORD,
                default=inspect.Parameter.empty if value is MISSING else value,
                annotation=each.type,
            )

        found = [parameter(each) for each in dataclasses.fields(kind)]
        return inspect.Signature(sorted(found, key=attrgetter("kind")))


FIELDS, SIGNATURE = Fields(), LazySignature()
