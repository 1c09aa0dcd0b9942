"""The parts of a parsed template. `str()` of one is what Go's error messages show of it."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from etcdpilot.libs.gotemplate.string_literals import quote


@dataclass(frozen=True, slots=True, eq=False)
class Node:
    """`position` counts characters from the start of the template's text."""

    position: int


@dataclass(frozen=True, slots=True, eq=False)
class LeafNode(Node):
    """A node without parts, which is shown as its `text`."""

    text: str

    def __str__(self) -> str:
        return self.text


class TextNode(LeafNode):
    """Text outside of actions."""


class BoolNode(LeafNode):
    """`true` or `false`."""


class DotNode(LeafNode):
    """`.`, the current value."""


class NilNode(LeafNode):
    """`nil`."""


class IdentifierNode(LeafNode):
    """The name of a function."""


class JumpNode(LeafNode):
    """`{{break}}` or `{{continue}}`."""


class EndNode(LeafNode):
    """Only while parsing: it closes a list."""


class ElseNode(LeafNode):
    """Only while parsing: it closes a list and opens another."""


@dataclass(frozen=True, slots=True, eq=False)
class NumberNode(LeafNode):
    """A constant as each kind of number. None if it does not fit."""

    integer: int | None = None
    unsigned: int | None = None
    real: float | None = None
    complex: complex | None = None


@dataclass(frozen=True, slots=True, eq=False)
class StringNode(LeafNode):
    value: str


@dataclass(frozen=True, slots=True, eq=False)
class FieldNode(Node):
    """`.A.B`: the names without their dots."""

    names: tuple[str, ...]

    def __str__(self) -> str:
        return "".join(f".{name}" for name in self.names)


@dataclass(frozen=True, slots=True, eq=False)
class VariableNode(Node):
    """`$x.A`: the variable with its dollar sign, then the names of fields."""

    names: tuple[str, ...]

    def __str__(self) -> str:
        return ".".join(self.names)


@dataclass(frozen=True, slots=True, eq=False)
class ChainNode(Node):
    """Fields of an expression in parentheses, or of a function's result."""

    of: Operand
    names: tuple[str, ...]

    def __str__(self) -> str:
        return _as_operand(self.of) + "".join(f".{name}" for name in self.names)


@dataclass(frozen=True, slots=True, eq=False)
class CommandNode(Node):
    arguments: tuple[Operand, ...]

    def __str__(self) -> str:
        return " ".join(_as_operand(argument) for argument in self.arguments)


@dataclass(frozen=True, slots=True, eq=False)
class PipeNode(Node):
    """`$a, $b := command | command`; `assigns` when it is `=`."""

    assigns: bool
    variables: tuple[VariableNode, ...]
    commands: tuple[CommandNode, ...]

    def __str__(self) -> str:
        names = ", ".join(str(variable) for variable in self.variables)
        commands = " | ".join(str(command) for command in self.commands)
        return f"{names} {'=' if self.assigns else ':='} {commands}" if names else commands


@dataclass(frozen=True, slots=True, eq=False)
class ActionNode(Node):
    pipe: PipeNode

    def __str__(self) -> str:
        return f"{{{{{self.pipe}}}}}"


@dataclass(frozen=True, slots=True, eq=False)
class BranchNode(Node):
    """An `if`, `range` or `with`; `otherwise` is None without an `else`."""

    keyword: str
    pipe: PipeNode
    body: ListNode
    otherwise: ListNode | None

    def __str__(self) -> str:
        otherwise = f"{{{{else}}}}{self.otherwise}" if self.otherwise is not None else ""
        return f"{{{{{self.keyword} {self.pipe}}}}}{self.body}{otherwise}{{{{end}}}}"


@dataclass(frozen=True, slots=True, eq=False)
class TemplateNode(Node):
    name: str
    pipe: PipeNode | None

    def __str__(self) -> str:
        return f"{{{{template {quote(self.name)}{f' {self.pipe}' if self.pipe else ''}}}}}"


@dataclass(slots=True, eq=False)
class ListNode:
    """What is between two actions. The parser fills it."""

    position: int
    nodes: list[Statement] = field(default_factory=list)

    def __str__(self) -> str:
        return "".join(str(node) for node in self.nodes)


Operand = (
    BoolNode
    | NumberNode
    | StringNode
    | DotNode
    | NilNode
    | IdentifierNode
    | FieldNode
    | VariableNode
    | ChainNode
    | PipeNode
)
Statement = TextNode | ActionNode | JumpNode | BranchNode | TemplateNode
Anything = Statement | Operand | CommandNode | ListNode


def _as_operand(operand: Operand) -> str:
    return f"({operand})" if isinstance(operand, PipeNode) else str(operand)


def is_empty(nodes: ListNode) -> bool:
    """Whether it contains only space. Such a template does not replace another one with the same
    name."""
    white = re.compile(r"[^\S\x1c-\x1f]*")  # for Go, 0x1c to 0x1f are no space
    return all(isinstance(node, TextNode) and white.fullmatch(node.text) for node in nodes.nodes)
