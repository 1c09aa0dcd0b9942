"""Finds places in source code, and replaces the code of functions that are already imported."""

from __future__ import annotations

import ast
import difflib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from operator import attrgetter
from types import CodeType, FunctionType

Position = tuple[int, int]  # line and column
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
PROBE = "executed_statements"


@dataclass(frozen=True)
class Mutant:
    file: str
    original: str
    mutated: str
    statement: int | None  # its first line; None outside of functions

    def diff(self) -> str:
        before, after = self.original.splitlines(True), self.mutated.splitlines(True)
        return "".join(difflib.unified_diff(before, after, self.file, self.file, n=0))


def contains(node: ast.AST, position: Position) -> bool:
    return (node.lineno, node.col_offset) <= position < (node.end_lineno, node.end_col_offset)


def exempt_nodes(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield the type annotations, the f-strings, and the sums with a literal string."""
    for node in ast.walk(tree):
        match node:
            case ast.arg(annotation=hint) | ast.AnnAssign(annotation=hint) if hint:
                yield hint
            case ast.FunctionDef(returns=hint) | ast.AsyncFunctionDef(returns=hint) if hint:
                yield hint
            case ast.JoinedStr() | ast.If(test=ast.Name("TYPE_CHECKING")):
                yield node
            case ast.BinOp(left, ast.Add(), right) if is_text(left) or is_text(right):
                yield node


def is_text(node: ast.AST) -> bool:
    return isinstance(node, ast.JoinedStr) or isinstance(getattr(node, "value", None), str)


def function_statements(tree: ast.AST) -> Iterator[ast.stmt]:
    for function in ast.walk(tree):
        if isinstance(function, FUNCTIONS):
            for statement in function.body:
                yield from (node for node in ast.walk(statement) if isinstance(node, ast.stmt))


def statement_at(tree: ast.AST, position: Position) -> int | None:
    around = (node.lineno for node in function_statements(tree) if contains(node, position))
    return max(around, default=None)


def with_probes(file: str, source: str) -> ast.Module:
    """Let each statement of a function add `FILE:LINE` to the global set that `PROBE` names.

    Unlike a tracer, this does not slow down all other code.
    """
    tree = ast.parse(source)
    statements = set(function_statements(tree))

    class Probes(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
            self.generic_visit(node)
            if node not in statements:
                return node
            return [*ast.parse(f"{PROBE}.add('{file}:{node.lineno}')").body, node]

    return Probes().visit(tree)


def nested_code(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from nested_code(constant)


def replace_code(functions: Iterable[FunctionType], source: str | ast.Module) -> None:
    """Change the functions of a file in place, so that all who have imported them are affected."""
    place = attrgetter("co_qualname", "co_firstlineno")
    compiled = {place(each): each for each in nested_code(compile(source, "<mutant>", "exec"))}
    for function in functions:
        if function.__name__ != "<lambda>":  # several can share a line
            function.__code__ = compiled[place(function.__code__)]
