"""The functions that every template has."""

from collections.abc import Mapping

from etcdpilot.libs.gotemplate import comparisons, escapers, index_functions
from etcdpilot.libs.gotemplate.fmt import sprint, sprintln
from etcdpilot.libs.gotemplate.functions import functions
from etcdpilot.libs.gotemplate.kinds import Func
from etcdpilot.libs.gotemplate.printf import sprintf
from etcdpilot.libs.gotemplate.values import Value, truth


def _never(*_: Value) -> Value:
    raise AssertionError("and, or and call are carried out by the executor itself")


def _not(value: Value) -> bool:
    return not truth(value)


BUILTINS: Mapping[str, Func] = functions(
    {
        "and": ("value, ...value", _never),
        "or": ("value, ...value", _never),
        "call": ("value, ...value", _never),
        "not": ("value", _not),
        "html": ("...any", escapers.html),
        "js": ("...any", escapers.js),
        "urlquery": ("...any", escapers.urlquery),
        "index": ("value, ...value", index_functions.index),
        "slice": ("value, ...value", index_functions.slice_),
        "len": ("value", index_functions.length),
        "print": ("...any", lambda *values: sprint(values)),
        "printf": ("string, ...any", lambda template, *values: sprintf(template, values)),
        "println": ("...any", lambda *values: sprintln(values)),
        "eq": ("value, ...value", comparisons.eq),
        "ne": ("value, value", comparisons.ne),
        "lt": ("value, value", comparisons.lt),
        "le": ("value, value", comparisons.le),
        "gt": ("value, value", comparisons.gt),
        "ge": ("value, value", comparisons.ge),
    }
)
