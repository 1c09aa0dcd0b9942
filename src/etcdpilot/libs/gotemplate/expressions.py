"""Pipelines, commands, fields and calls: everything in a template that has a value."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NoReturn

from etcdpilot.libs.gotemplate import values
from etcdpilot.libs.gotemplate.builtins import BUILTINS
from etcdpilot.libs.gotemplate.builtins import call as call_value
from etcdpilot.libs.gotemplate.parser import Parsed
from etcdpilot.libs.gotemplate.string_literals import quote
from etcdpilot.libs.gotemplate.template_errors import ExecutionError, FunctionError
from etcdpilot.libs.gotemplate.template_nodes import (
    Anything,
    BoolNode,
    ChainNode,
    DotNode,
    FieldNode,
    IdentifierNode,
    NilNode,
    NumberNode,
    Operand,
    PipeNode,
    StringNode,
    VariableNode,
)
from etcdpilot.libs.gotemplate.values import (
    NO_VALUE,
    Boxed,
    Func,
    GoStruct,
    GoType,
    Kind,
    Mapped,
    Pointer,
    Value,
    assignable,
    held,
    indirect,
    is_nothing,
    made,
    plain,
    to_bytes,
    truth,
    type_of,
    unheld,
    wrapped,
    zero,
)

LONGEST_TEXT = 1 << 27
"""What a function may give at most, in characters."""


_ABSENT = object()
"""No value comes from the command before in the pipeline."""


@dataclass(slots=True)
class Arguments:
    """What a command gives to its first word. `final` is the result of the previous command in the
    pipeline."""

    written: Sequence[Operand] = ()
    final: Value = _ABSENT

    def __len__(self) -> int:
        return len(self.written) + (self.final is not _ABSENT)


class Scope:
    """One call of a template: its variables, and the current node, whose position errors report."""

    def __init__(
        self, parsed: Parsed, functions: Mapping[str, Func], template: str, dot: Value, depth: int
    ) -> None:
        self.parsed, self.functions = parsed, functions
        self.template, self.depth = template, depth
        self.variables: list[list[Value]] = [["$", dot]]
        self.node: Anything = parsed.definitions[template]

    # Errors.

    def error(self, message: str) -> ExecutionError:
        before = self.parsed.text[: self.node.position]
        line, column = before.count("\n") + 1, len(to_bytes(before[before.rfind("\n") + 1 :]))
        place = f"{self.parsed.name}:{line}:{column}"
        return ExecutionError(
            f"template: {place}: executing {quote(self.template)} at <{self.node}>: {message}"
        )

    def fail(self, message: str) -> NoReturn:
        raise self.error(message)

    # Pipelines and commands.

    def pipeline(self, dot: Value, pipe: PipeNode) -> Value:
        self.node = pipe
        value: Value = _ABSENT
        for command in pipe.commands:
            first, *others = command.arguments
            value = unheld(self.evaluate(dot, first, Arguments(others, value), command))
            # What an interface{} holds is what counts; if it holds nothing, there is nothing.
            if value is None:
                value = NO_VALUE
        for variable in pipe.variables:
            if pipe.assigns:
                self.variable(variable.names[0])[1] = value
            else:
                self.variables.append([variable.names[0], value])
        return value

    def variable(self, name: str) -> list[Value]:
        """Return the name and the value of the innermost one."""
        for pair in reversed(self.variables):
            if pair[0] == name:
                return pair
        # The parser lets a variable of one branch be read in the next, as Go's does.
        self.fail(f"undefined variable: {name}")

    def evaluate(self, dot: Value, node: Operand, given: Arguments, place: Anything) -> Value:
        """Evaluate a command's first word, or an argument. A function's error points at `place`."""
        if isinstance(node, PipeNode):
            self.takes_no_arguments(node, given)
            return self.pipeline(dot, node)
        self.node = node
        match node:
            case FieldNode():
                return self.fields(dot, dot, node, node.names, given)
            case IdentifierNode():
                return self.call(dot, self.functions[node.text], place, node.text, given)
            case VariableNode():
                _, value = self.variable(node.names[0])
                return self.fields(dot, value, node, node.names[1:], given)
            case ChainNode():
                receiver = self.operand(dot, values.VALUE, node.of)
                return self.fields(dot, receiver, node, node.names, given)
            case _:
                self.takes_no_arguments(node, given)
                return self.literal(dot, node)

    def takes_no_arguments(self, node: Operand, given: Arguments) -> None:
        if given:
            self.fail(f"can't give argument to non-function {node}")

    def literal(
        self, dot: Value, node: BoolNode | DotNode | NilNode | NumberNode | StringNode
    ) -> Value:
        match node:
            case DotNode():
                return dot
            case StringNode():
                return node.value
            case NumberNode():
                return self.number(node)
            case BoolNode():
                return node.text == "true"
            case NilNode():
                self.fail("nil is not a command")

    def number(self, node: NumberNode) -> Value:
        """The value of a constant if no type is expected. Its notation decides the type."""
        if node.complex is not None:
            return node.complex
        if node.real is not None and _looks_like_float(node.text):
            return node.real
        if node.integer is not None:
            return node.integer
        if node.unsigned is not None:
            self.fail(f"{node.text} overflows int")
        return NO_VALUE

    # Fields.

    def fields(
        self, dot: Value, receiver: Value, node: Operand, names: Sequence[str], given: Arguments
    ) -> Value:
        """`.A.B.C x`: only the last of them can be a method with arguments."""
        if not names:
            self.takes_no_arguments(node, given)
            return receiver
        for name in names[:-1]:
            receiver = self.field(dot, name, node, Arguments(), receiver)
        return self.field(dot, names[-1], node, given, receiver)

    def field(
        self, dot: Value, name: str, node: Operand, arguments: Arguments, receiver: Value
    ) -> Value:
        if receiver is NO_VALUE:
            return NO_VALUE
        is_interface = receiver is None or type(receiver) is Boxed
        given = (values.ANY if is_interface else type_of(receiver)).text
        target = indirect(unheld(receiver))
        if target is None:
            self.fail(f"nil pointer evaluating {given}.{name}")
        method = type_of(target).methods.get(name)
        if method is not None:
            bound = Func(method.parameters, partial(method.call, target), method.variadic)
            return self.call(dot, bound, node, name, arguments)
        return self.part(name, given, target, bool(arguments))

    def part(self, name: str, given: str, target: Value, has_arguments: bool) -> Value:
        """A struct's field or a map's element."""
        match target:
            case GoStruct():
                for (field, of), value in zip(target.type.fields, target.values, strict=True):
                    if field == name:
                        if has_arguments:
                            self.fail(f"{name} has arguments but cannot be invoked as function")
                        return held(value, of)
            case Mapped() if target.type.key == values.STRING:
                if has_arguments:
                    self.fail(f"{name} is not a method but has arguments")
                value = target.entries.get(name, NO_VALUE)
                return value if value is NO_VALUE else held(value, target.type.elem)
        self.fail(f"can't evaluate field {name} in type {given}")

    # Calls.

    def call(
        self, dot: Value, called: Func, place: Anything, name: str, arguments: Arguments
    ) -> Value:
        given, final = arguments.written, arguments.final
        self.check_count(called, name, len(given), final)
        if called is BUILTINS["and"] or called is BUILTINS["or"]:
            return self.short_circuit(dot, name, given, final)
        values = self.arguments(dot, called, given, final)
        if called is not BUILTINS["slice"]:
            values = [unheld(value) for value in values]
        try:
            if called is BUILTINS["call"]:
                call_value(str(given[0]) if given else _as_reflect_shows(final), *values)
            return _measured(called.call(*values))
        except FunctionError as error:
            self.node = place
            self.fail(f"error calling {name}: {error}")

    def check_count(self, of: Func, name: str, given: int, final: Value) -> None:
        count = given + (final is not _ABSENT)
        wanted = len(of.parameters)
        if of.variadic and count < wanted - 1:
            self.fail(f"wrong number of args for {name}: want at least {wanted - 1} got {given}")
        if not of.variadic and count != wanted:
            self.fail(f"wrong number of args for {name}: want {wanted} got {count}")

    def short_circuit(self, dot: Value, name: str, given: Sequence[Operand], final: Value) -> Value:
        value: Value = NO_VALUE
        for argument in given:
            value = unheld(self.operand(dot, values.VALUE, argument))
            if truth(value) == (name == "or"):
                return value
        return value if final is _ABSENT else final

    def arguments(
        self, dot: Value, of: Func, given: Sequence[Operand], final: Value
    ) -> list[Value]:
        last = len(of.parameters) - 1
        values = [
            self.operand(dot, of.parameters[min(place, last)], argument)
            for place, argument in enumerate(given)
        ]
        if final is not _ABSENT:
            values.append(self.checked(final, of.parameters[min(len(given), last)]))
        return values

    def operand(self, dot: Value, wanted: GoType, node: Operand) -> Value:
        """An argument, converted to the type of its parameter."""
        if isinstance(node, BoolNode | NilNode | NumberNode | StringNode):
            self.node = node
            return self.constant(wanted, node)
        value = self.evaluate(dot, node, Arguments(), node)
        return value if wanted is values.VALUE else self.checked(unheld(value), wanted)

    def constant(self, wanted: GoType, node: BoolNode | NilNode | NumberNode | StringNode) -> Value:
        if isinstance(node, NilNode):
            if wanted.kind not in values.NILLABLE:
                self.fail(f"cannot assign nil to {wanted.text}")
            return zero(wanted)
        if wanted is values.ANY or wanted is values.VALUE:
            return self.literal(None, node)
        name, value = _fitting(wanted, node)
        if not name:
            self.fail(f"can't handle {node} for arg of type {wanted.text}")
        if value is None:
            self.fail(f"expected {name}; found {node}")
        if wanted.kind in values.INTEGERS:
            value = wrapped(wanted, value)
        return made(wanted, value)

    def checked(self, value: Value, wanted: GoType) -> Value:
        """The value, if it can be passed as the expected type. If necessary, one pointer is
        followed."""
        if wanted is values.VALUE:
            return value
        if value is NO_VALUE:
            if wanted.kind in values.NILLABLE:
                return zero(wanted)
            self.fail(f"invalid value; expected {wanted.text}")
        of = values.ANY if value is None else type_of(value)
        if assignable(of, wanted):
            return value
        if isinstance(value, Pointer) and of.elem is not None and assignable(of.elem, wanted):
            return value.target
        self.fail(f"wrong type for value; expected {wanted.text}; got {of.text}")


def _measured(value: Value) -> Value:
    """The value. Raises FunctionError if it is a very long text: one that is doubled in a loop
    would use up all memory."""
    if type(value) is str and len(value) > LONGEST_TEXT:
        raise FunctionError(f"the result is longer than {LONGEST_TEXT} characters")
    return value


def _looks_like_float(text: str) -> bool:
    marks = "pP" if text.startswith(("0x", "0X")) else ".eEpP"
    return text[0] != "'" and any(mark in text for mark in marks)


def _fitting(wanted: GoType, node: BoolNode | NumberNode | StringNode) -> tuple[str, Value]:
    """Go's name for a constant of this type, and the value of the node. The value is None if the
    node has another type."""
    number = node if isinstance(node, NumberNode) else None
    return {
        Kind.BOOL: ("bool", node.text == "true" if isinstance(node, BoolNode) else None),
        Kind.STRING: ("string", node.value if isinstance(node, StringNode) else None),
        Kind.INT: ("integer", number and number.integer),
        Kind.UINT: ("unsigned integer", number and number.unsigned),
        Kind.FLOAT: ("float", number and number.real),
        Kind.COMPLEX128: ("complex", number and number.complex),
    }.get(wanted.kind, ("", None))


def _as_reflect_shows(value: Value) -> str:
    """A value as Go's package `reflect` describes it in errors."""
    if is_nothing(value):
        return "<invalid Value>"
    of = type_of(value)
    return str(plain(value)) if of.kind is Kind.STRING else f"<{of.text} Value>"
