"""The functions that every template has."""

from collections.abc import Mapping

from etcdpilot.libs.gotemplate import comparisons, escapers, index_functions
from etcdpilot.libs.gotemplate.fmt import sprint, sprintln
from etcdpilot.libs.gotemplate.functions import functions
from etcdpilot.libs.gotemplate.printf import sprintf
from etcdpilot.libs.gotemplate.values import Func, Value, truth


def _never(*_: Value) -> Value:
    raise AssertionError("and, or and call are carried out by the executor itself")


BUILTINS: Mapping[str, Func] = functions(
    {
        "and": ("value, ...value -> value", _never),
        "or": ("value, ...value -> value", _never),
        "call": ("value, ...value -> value", _never),
        "not": ("value -> bool", lambda value: not truth(value)),
        "html": ("...any -> string", escapers.html),
        "js": ("...any -> string", escapers.js),
        "urlquery": ("...any -> string", escapers.urlquery),
        "index": ("value, ...value -> value", index_functions.index),
        "slice": ("value, ...value -> value", index_functions.slice_),
        "len": ("value -> int", index_functions.length),
        "print": ("...any -> string", lambda *values: sprint(values)),
        "printf": ("string, ...any -> string", lambda template, *values: sprintf(template, values)),
        "println": ("...any -> string", lambda *values: sprintln(values)),
        "eq": ("value, ...value -> bool", comparisons.eq),
        "ne": ("value, value -> bool", comparisons.ne),
        "lt": ("value, value -> bool", comparisons.lt),
        "le": ("value, value -> bool", comparisons.le),
        "gt": ("value, value -> bool", comparisons.gt),
        "ge": ("value, value -> bool", comparisons.ge),
    }
)
