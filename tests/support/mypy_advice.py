"""A plugin of mypy that refuses advice where it would become text before it is rendered. Its
commands would then lack the options that select the user's cluster."""

from __future__ import annotations

from collections.abc import Callable

from mypy.plugin import AttributeContext, FunctionContext, MethodContext, Plugin
from mypy.types import Instance, Type, UnionType, get_proper_type

ADVICE = ("etcdpilot.model.advice.Remedy", "etcdpilot.model.advice.Command")
PRINTING = ("click.utils.echo", "click.termui.secho", "click.termui.style", "builtins.print")


def is_advice(kind: Type) -> bool:
    kind = get_proper_type(kind)
    if isinstance(kind, UnionType):
        return any(map(is_advice, kind.items))
    return isinstance(kind, Instance) and kind.type.fullname in ADVICE


def formatted(call: MethodContext | FunctionContext) -> Type:
    """mypy reads an f-string as calls of `str.format`. `str(advice)` says that text is meant."""
    if any(is_advice(kind) for kinds in call.arg_types for kind in kinds):
        call.api.fail("Advice becomes text here: use +, Remedy(…) or say(…)", call.context)
    return call.default_return_type


def text_of_error(access: AttributeContext) -> Type:
    if not access.api.path.endswith("errors.py"):
        access.api.fail("`remedy` of an error is text: use `advice`", access.context)
    return access.default_attr_type


class AdvicePlugin(Plugin):
    def get_method_hook(self, fullname: str) -> Callable[[MethodContext], Type] | None:
        return formatted if fullname == "builtins.str.format" else None

    def get_function_hook(self, fullname: str) -> Callable[[FunctionContext], Type] | None:
        return formatted if fullname in PRINTING else None

    def get_attribute_hook(self, fullname: str) -> Callable[[AttributeContext], Type] | None:
        return text_of_error if fullname == "etcdpilot.model.errors.EtcdpilotError.remedy" else None


def plugin(version: str) -> type[Plugin]:
    return AdvicePlugin
