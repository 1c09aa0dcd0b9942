"""Turns tokens into nodes, with Go's grammar and Go's error messages.

Every definition inside a template is read by a parser of its own, which shares the lexer with the
others and keeps its own look-ahead: the line in an error is that of the last token which *this*
parser took.
"""

import math
import re
from collections.abc import Collection, Iterator
from typing import NoReturn

from msgspec import Struct

from etcdpilot.libs.gotemplate.lexer import Lexer, Token, TokenKind
from etcdpilot.libs.gotemplate.string_literals import BadLiteral, quote, unquote, unquote_rune
from etcdpilot.libs.gotemplate.template_errors import ParseError
from etcdpilot.libs.gotemplate.template_nodes import (
    ActionNode,
    BoolNode,
    BranchNode,
    ChainNode,
    CommandNode,
    DotNode,
    ElseNode,
    EndNode,
    FieldNode,
    IdentifierNode,
    JumpNode,
    ListNode,
    NilNode,
    NumberNode,
    Operand,
    PipeNode,
    Statement,
    StringNode,
    TemplateNode,
    TextNode,
    VariableNode,
    is_empty,
)

_HEX = "[0-9a-f]+(_[0-9a-f]+)*"
_HEX_FLOAT = re.compile(rf"[+-]?0x(_?{_HEX})?(\.({_HEX})?)?p[+-]?\d+(_\d+)*", re.IGNORECASE)
_OLD_OCTAL = re.compile(r"^[+-]?0(?=[0-9_])")  # apart from 0755, Python writes integers as Go does

_LITERALS = (BoolNode, StringNode, NumberNode, NilNode, DotNode)
_CHAINS = ("if", "with")


# Numbers in a template. One constant can be used as int, uint, float and complex if it fits.


def character_constant(position: int, text: str) -> NumberNode:
    """`'x'`, quotes included; raises BadLiteral."""
    rune = unquote_rune(text)
    return NumberNode(position, text, rune, rune, float(rune))


def complex_constant(position: int, text: str) -> NumberNode:
    """`1+2i`; raises BadLiteral."""
    split = max(text.rfind("+"), text.rfind("-"))
    if split > 1 and text[split - 1] in "eEpP":
        split = max(text.rfind("+", 0, split), text.rfind("-", 0, split))
    real, imaginary = parse_float(text[:split]), parse_float(text[split:-1])
    if real is None or imaginary is None:
        raise BadLiteral("syntax error scanning complex number")
    return _simplified(position, text, complex(real, imaginary))


def number_constant(position: int, text: str) -> NumberNode:
    """Any other number; raises BadLiteral."""
    if text.endswith("i") and (imaginary := parse_float(text[:-1])) is not None:
        return _simplified(position, text, complex(0, imaginary))
    number = _parse_integer(text)
    if number is not None:
        # A sign makes it no unsigned number, but for zero, which may be written -0.
        unsigned = number if number == 0 or text[0] not in "+-" else None
        return NumberNode(position, text, _signed(number), unsigned, float(number))
    real = parse_float(text)
    if real is None:
        raise BadLiteral(f"illegal number syntax: {quote(text)}")
    if not any(mark in text for mark in ".eEpP"):
        raise BadLiteral(f"integer overflow: {quote(text)}")
    return NumberNode(position, text, _signed(real), _unsigned(real), real)


def _parse_integer(text: str) -> int | None:
    """Go's integer with a base prefix and underscores, if it fits 64 bits."""
    try:
        number = int(_OLD_OCTAL.sub(r"\g<0>o", text), 0)
    except ValueError:
        return None
    fits = -(1 << 63) <= number < (1 << 63 if text[0] in "+-" else 1 << 64)
    return number if fits else None


def parse_float(text: str) -> float | None:
    """A float as Go's `strconv.ParseFloat` reads it; None if it is not a number, or too large."""
    try:
        number = float.fromhex(text.replace("_", "")) if _HEX_FLOAT.fullmatch(text) else float(text)
    except ValueError, OverflowError:
        return None
    return None if math.isinf(number) else number


def _simplified(position: int, text: str, number: complex) -> NumberNode:
    if number.imag:
        return NumberNode(position, text, complex=number)
    return NumberNode(
        position, text, _signed(number.real), _unsigned(number.real), number.real, number
    )


def _signed(real: float) -> int | None:
    return int(real) if -(2.0**63) <= real < 2.0**63 and real == int(real) else None


def _unsigned(real: float) -> int | None:
    return int(real) if 0 <= real < 2.0**64 and real == int(real) else None


_NUMBERS = {
    TokenKind.NUMBER: number_constant,
    TokenKind.CHARACTER: character_constant,
    TokenKind.COMPLEX: complex_constant,
}


class Parsed(Struct, frozen=True):
    """A template's text and what it defines: itself under its own name, and every `define` and
    `block`."""

    name: str
    text: str
    definitions: dict[str, ListNode]


def parse(name: str, text: str, functions: Collection[str]) -> Parsed:
    """Raises ParseError. `functions` are the names that may be called, the built-in ones among
    them."""
    parsed = Parsed(name, text, {})
    parser = _Parser(parsed, Lexer(text).tokens(), functions)
    try:
        parser.whole()
    except RecursionError:
        raise parser.error("max expression depth exceeded") from None
    return parsed


class _Parser:
    def __init__(self, parsed: Parsed, tokens: Iterator[Token], functions: Collection[str]) -> None:
        self.parsed, self.tokens, self.functions = parsed, tokens, functions
        self.line = 0  # of the last token taken from the lexer, also when it was put back
        self.waiting: list[Token] = []  # tokens put back, the next one last
        self.variables = ["$"]
        self.action_line = 0
        self.range_depth = 0

    # Tokens.

    def next(self) -> Token:
        if self.waiting:
            return self.waiting.pop()
        token = next(self.tokens)
        self.line = token.line
        return token

    def back(self, *tokens: Token) -> None:
        """Put tokens back. The last one is the next to be read."""
        self.waiting.extend(tokens)

    def peek(self) -> Token:
        token = self.next()
        self.back(token)
        return token

    def next_non_space(self) -> Token:
        while (token := self.next()).kind is TokenKind.SPACE:
            pass
        return token

    def peek_non_space(self) -> Token:
        token = self.next_non_space()
        self.back(token)
        return token

    def expect(self, context: str, kind: TokenKind) -> Token:
        token = self.next_non_space()
        if token.kind is not kind:
            self.unexpected(token, context)
        return token

    # Errors.

    def error(self, message: str) -> ParseError:
        return ParseError(f"template: {self.parsed.name}:{self.line}: {message}")

    def unexpected(self, token: Token, context: str) -> NoReturn:
        if token.kind is not TokenKind.ERROR:
            raise self.error(f"unexpected {token} in {context}")
        extra = ""
        if self.action_line not in (0, token.line):
            extra = f"started at {self.parsed.name}:{self.action_line}"
            extra = f" {extra}" if token.text.endswith(" action") else f" in action {extra}"
        raise self.error(f"{token}{extra}")

    def literal(self, token: Token) -> str:
        try:
            return unquote(token.text)
        except BadLiteral as bad:
            raise self.error(str(bad)) from None

    # Templates.

    def whole(self) -> None:
        root = ListNode(self.peek().position)
        while self.peek().kind is not TokenKind.EOF:
            if self.peek().kind is TokenKind.LEFT_DELIMITER:
                delimiter, token = self.next(), self.next_non_space()
                if token.keyword == "define":
                    _Parser(self.parsed, self.tokens, self.functions).definition()
                    continue
                self.back(token, delimiter)
            statement = self.statement()
            if isinstance(statement, EndNode | ElseNode):
                raise self.error(f"unexpected {statement}")
            root.nodes.append(statement)
        self.add(self.parsed.name, root)

    def definition(self) -> None:
        context = "define clause"
        name = self.literal(self.expect(context, TokenKind.STRING))
        self.expect(context, TokenKind.RIGHT_DELIMITER)
        body, end = self.items()
        if not isinstance(end, EndNode):
            raise self.error(f"unexpected {end} in {context}")
        self.add(name, body)

    def add(self, name: str, nodes: ListNode) -> None:
        known = self.parsed.definitions.get(name)
        if known is None or is_empty(known):
            self.parsed.definitions[name] = nodes
        elif not is_empty(nodes):
            raise self.error(f"template: multiple definition of template {quote(name)}")

    def items(self) -> tuple[ListNode, EndNode | ElseNode]:
        """Statements up to an `end` or an `else`, which comes second."""
        nodes = ListNode(self.peek_non_space().position)
        while self.peek_non_space().kind is not TokenKind.EOF:
            statement = self.statement()
            if isinstance(statement, EndNode | ElseNode):
                return nodes, statement
            nodes.nodes.append(statement)
        raise self.error("unexpected EOF")

    def statement(self) -> Statement | EndNode | ElseNode:
        token = self.next_non_space()
        if token.kind is TokenKind.TEXT:
            return TextNode(token.position, token.text)
        if token.kind is not TokenKind.LEFT_DELIMITER:
            self.unexpected(token, "input")
        self.action_line = token.line
        action = self.action()
        self.action_line = 0
        return action

    def action(self) -> Statement | EndNode | ElseNode:
        token = self.next_non_space()
        match token.keyword:
            case "if" | "range" | "with":
                return self.branch(token.keyword)
            case "else":
                return self.otherwise()
            case "end":
                return EndNode(self.expect("end", TokenKind.RIGHT_DELIMITER).position, "{{end}}")
            case "break" | "continue":
                return self.jump(token)
            case "block":
                return self.block()
            case "template":
                return self.template()
        self.back(token)
        return ActionNode(token.position, self.pipeline("command", TokenKind.RIGHT_DELIMITER))

    def otherwise(self) -> ElseNode:
        # `else if` and `else with` leave their keyword for the branch that they continue.
        token = self.peek_non_space()
        if token.keyword not in _CHAINS:
            token = self.expect("else", TokenKind.RIGHT_DELIMITER)
        return ElseNode(token.position, "{{else}}")

    def jump(self, keyword: Token) -> JumpNode:
        action = "{{" + keyword.text + "}}"
        self.expect(action, TokenKind.RIGHT_DELIMITER)
        if not self.range_depth:
            raise self.error(f"{action} outside {{{{range}}}}")
        return JumpNode(keyword.position, action)

    def branch(self, keyword: str) -> BranchNode:
        """An `if`, `range` or `with` whose keyword has been read.

        A chain of `else if` is read in a loop and put together from its end: it may be long.
        """
        seen = len(self.variables)
        deeper = 1 if keyword == "range" else 0
        links: list[tuple[PipeNode, ListNode]] = []
        while True:
            pipe = self.pipeline(keyword, TokenKind.RIGHT_DELIMITER)
            self.range_depth += deeper
            body, end = self.items()
            self.range_depth -= deeper
            links.append((pipe, body))
            if isinstance(end, EndNode) or keyword not in _CHAINS or self.peek().keyword != keyword:
                break
            self.next()
        otherwise = None if isinstance(end, EndNode) else self.last_else()
        del self.variables[seen:]
        for pipe, body in reversed(links):
            branch = BranchNode(pipe.position, keyword, pipe, body, otherwise)
            otherwise = ListNode(branch.position, [branch])
        return branch

    def last_else(self) -> ListNode:
        body, end = self.items()
        if not isinstance(end, EndNode):
            raise self.error(f"expected end; found {end}")
        return body

    def block(self) -> TemplateNode:
        context = "block clause"
        token = self.expect(context, TokenKind.STRING)
        name = self.literal(token)
        pipe = self.pipeline(context, TokenKind.RIGHT_DELIMITER)
        inner = _Parser(self.parsed, self.tokens, self.functions)
        body, end = inner.items()
        if not isinstance(end, EndNode):
            raise self.error(f"unexpected {end} in {context}")
        inner.add(name, body)
        return TemplateNode(token.position, name, pipe)

    def template(self) -> TemplateNode:
        context = "template clause"
        token = self.expect(context, TokenKind.STRING)
        name = self.literal(token)
        following, pipe = self.next_non_space(), None
        if following.kind is not TokenKind.RIGHT_DELIMITER:
            self.back(following)
            pipe = self.pipeline(context, TokenKind.RIGHT_DELIMITER)
        return TemplateNode(token.position, name, pipe)

    # Pipelines.

    def pipeline(self, context: str, end: TokenKind) -> PipeNode:
        position = self.peek_non_space().position
        assigns, variables = self.declarations(context)
        commands: list[CommandNode] = []
        while self.peek_non_space().kind is not end:
            commands.append(self.command(context))
        self.next()
        self.check_commands(commands, context)
        return PipeNode(position, assigns, variables, tuple(commands))

    def declarations(self, context: str) -> tuple[bool, tuple[VariableNode, ...]]:
        """`$a :=`, `$a =`, or for a range `$a, $b :=`; puts back a variable that is none of
        these."""
        declared: list[VariableNode] = []
        while (token := self.peek_non_space()).kind is TokenKind.VARIABLE:
            self.next()
            after = self.next()
            following = after if after.kind is not TokenKind.SPACE else self.next_non_space()
            if following.kind in (TokenKind.ASSIGN, TokenKind.DECLARE):
                self.declare(token, declared)
                return following.kind is TokenKind.ASSIGN, tuple(declared)
            if following.kind is not TokenKind.CHAR or following.text != ",":
                self.back(*([following, after] if after is not following else [after]), token)
                break
            self.declare(token, declared)
            self.check_comma(context, declared)
        return False, tuple(declared)

    def declare(self, token: Token, declared: list[VariableNode]) -> None:
        declared.append(VariableNode(token.position, tuple(token.text.split("."))))
        self.variables.append(token.text)

    def check_comma(self, context: str, declared: list[VariableNode]) -> None:
        if context != "range" or len(declared) > 1:
            raise self.error(f"too many declarations in {context}")
        second = (TokenKind.VARIABLE, TokenKind.RIGHT_DELIMITER, TokenKind.RIGHT_PAREN)
        if self.peek_non_space().kind not in second:
            raise self.error("range can only initialize variables")

    def check_commands(self, commands: list[CommandNode], context: str) -> None:
        if not commands:
            raise self.error(f"missing value for {context}")
        for stage, command in enumerate(commands[1:], start=2):
            if isinstance(command.arguments[0], _LITERALS):
                raise self.error(f"non executable command in pipeline stage {stage}")

    def command(self, context: str) -> CommandNode:
        first = self.peek()
        arguments = [self.operand() or self.unexpected(first, context)]
        while (token := self.next()).kind is TokenKind.SPACE:
            if operand := self.operand():
                arguments.append(operand)
        if token.kind in (TokenKind.RIGHT_DELIMITER, TokenKind.RIGHT_PAREN):
            self.back(token)
        elif token.kind is not TokenKind.PIPE:
            self.unexpected(token, "operand")
        return CommandNode(first.position, tuple(arguments))

    def operand(self) -> Operand | None:
        """A term and the fields after it. None if the next token does not begin an operand."""
        try:
            node = self.term(self.next_non_space())
        except BadLiteral as bad:
            raise self.error(str(bad)) from None
        if node is None or self.peek().kind is not TokenKind.FIELD:
            return node
        # From here on the node's place is that of its second part: errors point there.
        position = self.peek().position
        names: list[str] = []
        while self.peek().kind is TokenKind.FIELD:
            names.append(self.next().text[1:])
        if isinstance(node, FieldNode | VariableNode):
            return type(node)(position, (*node.names, *names))
        if isinstance(node, _LITERALS):
            raise self.error(f"unexpected . after term {quote(str(node))}")
        return ChainNode(position, node, tuple(names))

    def term(self, token: Token) -> Operand | None:
        position, text = token.position, token.text
        match token.kind:
            case TokenKind.IDENTIFIER if text not in self.functions:
                raise self.error(f"function {quote(text)} not defined")
            case TokenKind.IDENTIFIER:
                return IdentifierNode(position, text)
            case TokenKind.VARIABLE if text not in self.variables:
                raise self.error(f"undefined variable {quote(text)}")
            case TokenKind.VARIABLE:
                return VariableNode(position, (text,))
            case TokenKind.FIELD:
                return FieldNode(position, (text[1:],))
            case TokenKind.KEYWORD if text in (".", "nil"):
                return (DotNode if text == "." else NilNode)(position, text)
            case TokenKind.BOOL:
                return BoolNode(position, text)
            case TokenKind.STRING:
                return StringNode(position, text, unquote(text))
            case TokenKind.LEFT_PAREN:
                return self.pipeline("parenthesized pipeline", TokenKind.RIGHT_PAREN)
            case kind if kind in _NUMBERS:
                return _NUMBERS[kind](position, text)
        self.back(token)
        return None
