"""A plugin of mypy that checks a call of `copy.replace` as one of `dataclasses.replace`.

Without it, mypy loses the type of a union, and of `Self`.
"""

from collections.abc import Callable

from mypy.plugin import FunctionSigContext, Plugin
from mypy.plugins.dataclasses import replace_function_sig_callback
from mypy.types import FunctionLike


def signature_of_replace(call: FunctionSigContext) -> FunctionLike:
    value, _, changes = call.args
    return replace_function_sig_callback(call._replace(args=[value, changes]))


class ReplacePlugin(Plugin):
    def get_function_signature_hook(
        self, fullname: str
    ) -> Callable[[FunctionSigContext], FunctionLike] | None:
        return signature_of_replace if fullname == "copy.replace" else None


def plugin(version: str) -> type[Plugin]:
    return ReplacePlugin
