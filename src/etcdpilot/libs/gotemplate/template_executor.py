"""Executes a template: statements write, pipelines return values. Errors have the positions that Go
reports.

Statements are generators, and one loop runs them. So a template that calls itself without end
reaches Go's limit and not Python's."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from msgspec import Struct

from etcdpilot.libs.gotemplate.builtins import printable
from etcdpilot.libs.gotemplate.expressions import Scope
from etcdpilot.libs.gotemplate.fmt import sprint, verb_of
from etcdpilot.libs.gotemplate.parser import Parsed
from etcdpilot.libs.gotemplate.string_literals import quote
from etcdpilot.libs.gotemplate.template_nodes import (
    ActionNode,
    BranchNode,
    ListNode,
    TemplateNode,
    TextNode,
)
from etcdpilot.libs.gotemplate.values import (
    INTEGERS,
    NO_VALUE,
    Func,
    Mapped,
    Sequenced,
    Value,
    held,
    indirect,
    is_nothing,
    made,
    plain,
    sorted_keys,
    truth,
    type_of,
)

MAX_DEPTH = 100_000
"""How deep templates may call templates; Go's own number."""


class Limits(Struct, frozen=True):
    """Limits that no useful template reaches: for iterations and template calls together, and for
    written characters."""

    steps: int = 2_000_000
    characters: int = 1 << 28


class _Break(Exception):
    pass


class _Continue(Exception):
    pass


Running = Iterator["Running"]


def execute(parsed: Parsed, data: Value, functions: Mapping[str, Func], limits: Limits) -> str:
    """The template's output; raises ExecutionError."""
    run = _Run(limits)
    scope = Scope(parsed, functions, parsed.name, data, 0)
    try:
        run.drive(run.statements(scope, data, parsed.definitions[parsed.name]))
    except RecursionError:
        raise scope.error("max expression depth exceeded") from None
    return "".join(run.out)


@dataclass(slots=True)
class _Run:
    limits: Limits
    out: list[str] = field(default_factory=list)
    steps: int = 0
    characters: int = 0

    def drive(self, root: Running) -> None:
        """Run nested statements to their end before the outer ones continue. A break ends the
        innermost range."""
        stack = [root]
        signal: Exception | None = None
        while stack:
            top = stack[-1]
            try:
                nested = next(top) if signal is None else top.throw(signal)  # type: ignore[attr-defined]
            except StopIteration:
                stack.pop()
                signal = None
            except (_Break, _Continue) as raised:
                stack.pop()
                signal = raised
            else:
                signal = None
                stack.append(nested)

    def statements(self, scope: Scope, dot: Value, nodes: ListNode) -> Running:
        scope.node = nodes
        for node in nodes.nodes:
            scope.node = node
            if isinstance(node, TextNode):
                self.write(scope, node.text)
            elif isinstance(node, ActionNode):
                self.action(scope, dot, node)
            elif isinstance(node, BranchNode) and node.keyword == "range":
                yield self.range(scope, dot, node)
            elif isinstance(node, BranchNode):
                yield self.branch(scope, dot, node)
            elif isinstance(node, TemplateNode):
                yield self.template(scope, dot, node)
            else:
                raise _Break if node.text == "{{break}}" else _Continue

    def write(self, scope: Scope, text: str) -> None:
        self.out.append(text)
        self.characters += len(text)
        if self.characters > self.limits.characters:
            scope.fail(f"the output is longer than {self.limits.characters} characters")

    def step(self, scope: Scope) -> None:
        self.steps += 1
        if self.steps > self.limits.steps:
            scope.fail(f"the template takes more than {self.limits.steps} steps")

    def action(self, scope: Scope, dot: Value, node: ActionNode) -> None:
        value = scope.pipeline(dot, node.pipe)
        if node.pipe.variables:
            return
        scope.node = node
        self.write(scope, value if type(value) is str else sprint([printable(value)]))

    def branch(self, scope: Scope, dot: Value, node: BranchNode) -> Running:
        mark = len(scope.variables)
        value = scope.pipeline(dot, node.pipe)
        try:
            if truth(value):
                yield self.statements(scope, value if node.keyword == "with" else dot, node.body)
            elif node.otherwise is not None:
                yield self.statements(scope, dot, node.otherwise)
        finally:
            del scope.variables[mark:]

    def range(self, scope: Scope, dot: Value, node: BranchNode) -> Running:
        outer = len(scope.variables)
        value = indirect(scope.pipeline(dot, node.pipe))
        inner, empty = len(scope.variables), True
        try:
            for key, element in self.elements(scope, node, value):
                empty = False
                self.step(scope)
                _set_loop_variables(scope, node, key, element)
                with suppress(_Continue):
                    yield self.statements(scope, element, node.body)
                del scope.variables[inner:]
            if empty and node.otherwise is not None:
                yield self.statements(scope, dot, node.otherwise)
        except _Break:
            # A break in the `else` belongs to this range too: Go reads it so.
            pass
        finally:
            del scope.variables[outer:]

    def elements(
        self, scope: Scope, node: BranchNode, value: Value
    ) -> Iterator[tuple[Value, Value]]:
        """Keys and elements in Go's order; a whole number n gives 0 to n-1, without keys."""
        if isinstance(value, Sequenced):
            of = value.type.elem
            return ((place, held(item, of)) for place, item in enumerate(value.items))
        if isinstance(value, Mapped):
            of = value.type.elem
            return ((key, held(value.entries[key], of)) for key in sorted_keys(value))
        if is_nothing(value):
            return iter(())
        of = type_of(value)
        if of.kind not in INTEGERS:
            scope.fail(f"range can't iterate over {verb_of(value, 'v')}")
        if len(node.pipe.variables) > 1:
            scope.fail(f"can't use {verb_of(value, 'v')} to iterate over more than one variable")
        return ((NO_VALUE, made(of, number)) for number in range(plain(value)))

    def template(self, scope: Scope, dot: Value, node: TemplateNode) -> Running:
        nodes = scope.parsed.definitions.get(node.name)
        if nodes is None:
            scope.fail(f"template {quote(node.name)} not defined")
        if scope.depth == MAX_DEPTH:
            scope.fail(f"exceeded maximum template depth ({MAX_DEPTH})")
        self.step(scope)
        value = NO_VALUE if node.pipe is None else scope.pipeline(dot, node.pipe)
        inner = Scope(scope.parsed, scope.functions, node.name, value, scope.depth + 1)
        yield self.statements(inner, value, nodes)


def _set_loop_variables(scope: Scope, node: BranchNode, key: Value, element: Value) -> None:
    names: Sequence[str] = [variable.names[0] for variable in node.pipe.variables]
    if not names:
        return
    values = (key, element) if len(names) > 1 else (element,)
    for place, (name, value) in enumerate(zip(names, values, strict=True), -len(names)):
        variable = scope.variable(name) if node.pipe.assigns else scope.variables[place]
        variable[1] = value
