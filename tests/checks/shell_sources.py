"""Finds the shell scripts in Python modules, and assembles them as their functions do."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from importlib import import_module
from itertools import product
from pathlib import Path

SHELL_SYNTAX = re.compile(
    r"""["\s=]\$[a-z_\d@#?{(]|"\$[A-Z]|> ?/dev/null|>&\d| \|\| | && |^#!/|^set -[euf]""",
    re.MULTILINE,
)
RUNNER = re.compile(r"def (\w+)\([^)]*\bscript:")
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
COMPOUNDS = (ast.BinOp, ast.JoinedStr, ast.FormattedValue, ast.Attribute)
TEXTS = (*COMPOUNDS, ast.Name, ast.Constant, ast.IfExp)
# Their arguments are patterns, or advice that a person reads.
NOT_RUN = re.compile(r"re\.\w+|Command(\.shell)?|Remedy|.*\.plus")
Variables = Mapping[str, list[ast.expr]]


@dataclass
class Source:
    module: str
    tree: ast.Module

    @cached_property
    def nodes(self) -> list[ast.AST]:
        return list(code_in(self.tree))

    @cached_property
    def names(self) -> dict[str, object]:
        """Return its globals, and what its functions import."""
        names = dict(vars(import_module(self.module)))
        for node in self.nodes:
            if isinstance(node, ast.ImportFrom) and node.module.startswith("etcdpilot"):
                if node.module == "etcdpilot.built_from":  # only a build has it
                    continue
                origin = __import__(node.module, fromlist=[each.name for each in node.names])
                for each in node.names:
                    names.setdefault(each.asname or each.name, getattr(origin, each.name, None))
        return names

    def literals(self) -> Iterator[tuple[int, str]]:
        """Yield each piece of a string that looks like shell, with its line."""
        for node in self.nodes:
            if is_string(node) and SHELL_SYNTAX.search(node.value):
                yield node.lineno, node.value

    def scripts(self, runners: Mapping[str, set[int]]) -> Iterator[tuple[int, str]]:
        """Yield each string of a function that looks like shell, or is passed as a script."""
        passed = {each for node in self.nodes for each in script_arguments(node, runners)}
        for function in (each for each in self.nodes if isinstance(each, FUNCTIONS)):
            nodes = list(code_in(function))
            variables, parts = defaultdict(list), set()
            for node in nodes:
                if isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Name):
                    variables[node.targets[0].id].append(node.value)
                    parts.add(node.value)
            for node in nodes:
                if isinstance(node, COMPOUNDS) or (node in parts and isinstance(node, ast.IfExp)):
                    parts.update(ast.iter_child_nodes(node))
                if node in parts or not isinstance(node, TEXTS):
                    continue
                for text in self.values(node, variables):
                    is_option = text.startswith("-")  # of another function with the same name
                    if (node in passed and not is_option) or SHELL_SYNTAX.search(text):
                        yield node.lineno, text

    def values(self, node: ast.AST, variables: Variables) -> list[str]:
        """Return the texts that an expression can have, or none if they depend on an argument."""
        match node:
            case ast.Name(name, ast.Load()) if name in variables:
                others = {key: value for key, value in variables.items() if key != name}
                return [text for each in variables[name] for text in self.values(each, others)]
            case ast.IfExp(_, one, other):
                return self.values(one, variables) + self.values(other, variables)
            case ast.BinOp(left, ast.Add(), right):
                return self.joined([left, right], variables)
            case ast.JoinedStr(pieces):
                return self.joined(pieces, variables)
            case ast.FormattedValue(inner):
                return self.values(inner, variables)
            case ast.Name(name, ast.Load()) if name.isupper():
                value = self.names.get(name)
            case ast.Attribute(ast.Name(owner), name) if name.isupper():
                value = getattr(self.names.get(owner), name, None)
            case _:
                value = node.value if is_string(node) else None
        return [value] if isinstance(value, str) else []

    def joined(self, pieces: list[ast.expr], variables: Variables) -> list[str]:
        return list(map("".join, product(*(self.values(each, variables) for each in pieces))))


def sources_in(package: Path) -> list[Source]:
    """Parse the modules that may have or run a script."""
    texts = {file: file.read_text() for file in sorted(package.rglob("*.py"))}
    runners = {name for text in texts.values() for name in RUNNER.findall(text)}
    signs = ("$", "/dev/null", ">&", "||", "&&", "#!/", "set -", '"-c"', "etcdpilot.hosts", ".sh")
    signs += tuple(f"{before}{name}(" for name in runners for before in " .(")
    sources = []
    for file, text in texts.items():
        if any(sign in text for sign in signs):
            module = ".".join(file.relative_to(package.parent).with_suffix("").parts)
            sources.append(Source(module.removesuffix(".__init__"), ast.parse(text)))
    return sources


def is_string(node: ast.AST) -> bool:
    return isinstance(node, ast.Constant) and isinstance(node.value, str)


def code_in(top: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes, each before its parts, except for docstrings, patterns and advice."""
    pending = [top]
    while pending:
        node = pending.pop()
        is_docstring = isinstance(node, ast.Expr) and is_string(node.value)
        if is_docstring or (isinstance(node, ast.Call) and NOT_RUN.fullmatch(called(node))):
            continue
        yield node
        if not isinstance(node, (ast.Name, ast.Constant)):
            pending.extend(ast.iter_child_nodes(node))


def called(node: ast.AST) -> str:
    match node:
        case ast.Call(ast.Name(name)):
            return name
        case ast.Call(ast.Attribute(owner, name)):
            return f"{getattr(owner, 'id', '')}.{name}"
    return ""


def script_runners(sources: Iterable[Source]) -> dict[str, set[int]]:
    """Return the position of the parameter `script`, by the name of each function that has one."""
    runners = defaultdict(set)
    for node in (each for source in sources for each in source.nodes):
        if isinstance(node, FUNCTIONS):
            names = [each.arg for each in node.args.args if each.arg != "self"]
            if "script" in names:
                runners[node.name].add(names.index("script"))
    return runners


def script_arguments(node: ast.AST, runners: Mapping[str, set[int]]) -> list[ast.expr]:
    if isinstance(node, ast.Tuple | ast.List):
        words = [each.value if is_string(each) else "" for each in node.elts]
        starts = zip(words, words[1:], node.elts[2:], strict=False)
        return [script for shell, flag, script in starts if shell.endswith("sh") and flag == "-c"]
    if isinstance(node, ast.Call) and (positions := runners.get(called(node).rpartition(".")[2])):
        named = [each.value for each in node.keywords if each.arg == "script"]
        return named + [each for position, each in enumerate(node.args) if position in positions]
    return []
