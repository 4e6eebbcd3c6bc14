"""Builds the tree from tokens by precedence climbing, and expands macros on the way."""

from collections.abc import Iterator
from typing import NoReturn

from apimachinery.cel import ast, macros
from apimachinery.cel.lexer import END, Token, bytes_value, compile_error, string_value, tokenize
from apimachinery.cel.values import INT_MAX, INT_MIN, UINT_MAX, UInt

RESERVED = frozenset(
    (
        "as", "break", "const", "continue", "else", "false", "for", "function", "if", "import", "in", "let", "loop",
        "package", "namespace", "null", "return", "true", "var", "void", "while",
    )
)  # fmt: skip
#: operator -> its precedence
_PRECEDENCE = {
    "||": 1, "&&": 2, "<": 3, "<=": 3, ">": 3, ">=": 3, "==": 3, "!=": 3, "in": 3, "+": 4, "-": 4, "*": 5, "/": 5,
    "%": 5,
}  # fmt: skip
_FUNCTIONS = {sign: "@in" if sign == "in" else f"_{sign}_" for sign in _PRECEDENCE}
_KEYWORD_LITERALS = {"true": True, "false": False, "null": None}
_EXPECTED_OPERAND = (
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}"
)
_TOO_DEEP = f"expression recursion limit exceeded: {ast.MAX_DEPTH}"


def parse(text: str, binds: bool = False) -> ast.CelNode:
    """Parses an expression into a syntax tree. Raises CelCompileError, also beyond upstream's nesting limit."""
    try:
        tree = _Parser(text, binds).parse()
    except RecursionError:
        raise compile_error(text, -1, _TOO_DEEP) from None
    except macros.MacroError as error:
        raise compile_error(text, error.offset, error.message) from None
    if ast.tree_depth(tree) > ast.MAX_DEPTH:
        raise compile_error(text, -1, _TOO_DEEP)
    return tree


class _Parser:
    def __init__(self, text: str, binds: bool) -> None:
        self._text = text
        self._binds = binds
        self._tokens = tokenize(text)
        self._position = 0
        self._depth = 0

    def parse(self) -> ast.CelNode:
        tree = self._parse_expression()
        if self._next.kind != "end":
            last = self._tokens[self._position + 1].kind == "end"
            problem = "extraneous" if last else "mismatched"
            self._fail(f"{problem} input '{self._next.text}' expecting <EOF>")
        return tree

    @property
    def _next(self) -> Token:
        return self._tokens[self._position]

    def _fail(self, message: str) -> NoReturn:
        raise compile_error(self._text, self._next.offset, f"Syntax error: {message}")

    def _mismatched(self, expected: str) -> NoReturn:
        self._fail(f"mismatched input '{self._next.text}' expecting {expected}")

    def _expect(self, mark: str) -> Token:
        token = self._next
        if token.kind != "mark" or token.text != mark:
            problem = "mismatched" if token.text == END or mark in {")", ":"} else "extraneous"
            self._fail(f"{problem} input '{token.text}' expecting '{mark}'")
        self._position += 1
        return token

    def _accept(self, mark: str) -> bool:
        token = self._next
        if token.kind == "mark" and token.text == mark:
            self._position += 1
            return True
        return False

    def _parse_expression(self) -> ast.CelNode:
        self._depth += 1
        if self._depth > ast.MAX_DEPTH:
            raise compile_error(self._text, -1, _TOO_DEEP)
        tree = self._parse_binary(1)
        mark = self._next
        if self._accept("?"):
            then = self._parse_binary(1)
            self._expect(":")
            tree = ast.Call(mark.offset, "_?_:_", None, [tree, then, self._parse_expression()])
        self._depth -= 1
        return tree

    def _parse_binary(self, min_precedence: int) -> ast.CelNode:
        left = self._parse_unary()
        while True:
            token = self._next
            precedence = _PRECEDENCE.get(token.text, 0) if token.kind in {"mark", "name"} else 0
            if precedence < min_precedence or precedence == 0:
                return left
            if precedence <= 2:
                # A chain of && or || becomes a balanced tree, as upstream does for its reports and costs.
                terms = [left]
                offsets = []
                while self._next.kind == "mark" and self._next.text == token.text:
                    offsets.append(self._next.offset)
                    self._position += 1
                    terms.append(self._parse_binary(precedence + 1))
                left = _balanced_tree(_FUNCTIONS[token.text], terms, offsets, 0, len(offsets) - 1)
                continue
            self._position += 1
            right = self._parse_binary(precedence + 1)
            left = ast.Call(token.offset, _FUNCTIONS[token.text], None, [left, right])

    def _parse_unary(self) -> ast.CelNode:
        token = self._next
        sign = token.text
        if self._accept("("):
            # Done here and not in `_parse_primary`, so that the most frequent nesting uses less stack.
            tree = self._parse_expression()
            self._expect(")")
            return self._parse_postfix(tree)
        if token.kind == "mark" and sign in {"!", "-"}:
            after = self._tokens[self._position + 1]
            if sign == "-" and after.kind in {"int", "float"}:
                self._position += 1
                return self._parse_postfix(self._parse_literal(after, "-", token.offset))
            count = 0
            while self._accept(sign):
                count += 1
            if self._next.kind == "mark" and self._next.text in {"!", "-"}:
                self._mismatched(_EXPECTED_OPERAND)
            operand = self._parse_postfix(self._parse_primary())
            return ast.Call(token.offset, f"{sign}_", None, [operand]) if count % 2 else operand
        return self._parse_postfix(self._parse_primary())

    def _parse_primary(self) -> ast.CelNode:
        token = self._next
        if token.kind in {"int", "uint", "float", "string", "bytes"}:
            return self._parse_literal(token, "", token.offset)
        if token.kind == "name":
            return self._parse_identifier()
        if self._accept("("):
            tree = self._parse_expression()
            self._expect(")")
            return tree
        if self._accept("["):
            return self._parse_list(token.offset)
        if self._accept("{"):
            return ast.MapNode(token.offset, self._parse_entries(fields=False))
        if self._accept("."):
            return self._parse_identifier(".")
        self._mismatched(_EXPECTED_OPERAND)

    def _parse_literal(self, token: Token, sign: str, offset: int) -> ast.CelNode:
        self._position += 1
        text = token.text
        if token.kind in {"string", "bytes"}:
            try:
                return ast.Literal(offset, string_value(token) if token.kind == "string" else bytes_value(token))
            except ValueError as error:
                raise compile_error(self._text, offset, str(error)) from None
        if token.kind == "float":
            value = float(sign + text)
            if value in {float("inf"), float("-inf")}:
                raise compile_error(self._text, offset, "invalid double literal")
            return ast.Literal(offset, value)
        digits = text[:-1] if token.kind == "uint" else text
        # Python refuses to parse thousands of digits; such a number is out of range anyway.
        is_huge = len(digits.lstrip("0")) > 20
        number = int(digits, 16) if digits.startswith("0x") else UINT_MAX + 1 if is_huge else int(digits)
        if token.kind == "uint":
            if number > UINT_MAX:
                raise compile_error(self._text, offset, "invalid uint literal")
            return ast.Literal(offset, UInt(number))
        if sign:
            number = -number
        if not INT_MIN <= number <= INT_MAX:
            raise compile_error(self._text, offset, "invalid int literal")
        return ast.Literal(offset, number)

    def _parse_identifier(self, dot: str = "") -> ast.CelNode:
        token = self._next
        if token.kind != "name" or token.text in {"in", "true", "false", "null"}:
            if token.text in _KEYWORD_LITERALS and token.kind == "name" and not dot:
                self._position += 1
                return ast.Literal(token.offset, _KEYWORD_LITERALS[token.text])
            self._mismatched("IDENTIFIER" if dot else _EXPECTED_OPERAND)
        self._position += 1
        opening = self._next
        if opening.text == "{" and opening.kind == "mark":
            return ast.StructNode(self._expect("{").offset, dot + token.text, self._parse_entries(fields=True))
        if token.text in RESERVED:
            raise compile_error(self._text, token.offset, f"reserved identifier: {token.text}")
        if self._accept("("):
            args = self._parse_arguments()
            expanded = macros.expand_macro(opening.offset, dot + token.text, None, args)
            return expanded or ast.Call(opening.offset, dot + token.text, None, args)
        return ast.Ident(token.offset, dot + token.text)

    def _parse_postfix(self, tree: ast.CelNode) -> ast.CelNode:
        while True:
            token = self._next
            if token.kind != "mark":
                return tree
            if token.text == ".":
                self._position += 1
                tree = self._parse_member(tree, token.offset)
            elif token.text == "[":
                self._position += 1
                function = "_[?_]" if self._accept("?") else "_[_]"
                index = self._parse_expression()
                self._expect("]")
                tree = ast.Call(token.offset, function, None, [tree, index])
            elif token.text == "{" and (name := ast.qualified_name(tree)):
                tree = ast.StructNode(self._expect("{").offset, name, self._parse_entries(fields=True))
            else:
                return tree

    def _parse_member(self, tree: ast.CelNode, offset: int) -> ast.CelNode:
        optional = self._accept("?")
        token = self._next
        if token.kind not in {"name", "quoted"} or token.text in {"in", "true", "false", "null"}:
            if token.text == END:
                self._fail(f"no viable alternative at input '.{END}'")
            self._mismatched("IDENTIFIER")
        self._position += 1
        if token.kind == "quoted":
            raise compile_error(self._text, token.offset, "unsupported syntax: '`'")
        opening = self._next
        if not optional and self._accept("("):
            args = self._parse_arguments()
            expanded = macros.expand_macro(opening.offset, token.text, tree, args, self._binds)
            return expanded or ast.Call(opening.offset, token.text, tree, args)
        return ast.Select(offset, tree, token.text, optional=optional)

    def _parse_arguments(self) -> list[ast.CelNode]:
        if self._accept(")"):
            return []
        args = [self._parse_expression()]
        while self._accept(","):
            args.append(self._parse_expression())
        self._expect(")")
        return args

    def _items(self, closing: str) -> Iterator[bool]:
        """Reads the commas and the `closing` mark. Before each item, yields whether it has a question mark."""
        if self._accept(","):  # the grammar allows a comma without any item
            self._expect(closing)
            return
        while not self._accept(closing):
            yield self._accept("?")
            if not self._accept(","):
                self._expect(closing)
                return

    def _parse_list(self, offset: int) -> ast.CelNode:
        elements: list[ast.CelNode] = []
        optional: set[int] = set()
        for is_optional in self._items("]"):
            if is_optional:
                optional.add(len(elements))
            elements.append(self._parse_expression())
        return ast.ListNode(offset, elements, frozenset(optional))

    def _parse_entries(self, *, fields: bool) -> list[ast.MapEntry]:
        entries: list[ast.MapEntry] = []
        for is_optional in self._items("}"):
            key = self._parse_field_name() if fields else self._parse_expression()
            colon = self._expect(":")
            entries.append(ast.MapEntry(colon.offset, key, self._parse_expression(), is_optional))
        return entries

    def _parse_field_name(self) -> ast.CelNode:
        token = self._next
        if token.kind == "quoted":
            raise compile_error(self._text, token.offset, "unsupported syntax: '`'")
        if token.kind != "name":
            self._mismatched("IDENTIFIER")
        self._position += 1
        return ast.Literal(token.offset, token.text)


def _balanced_tree(function: str, terms: list[ast.CelNode], offsets: list[int], low: int, high: int) -> ast.CelNode:
    middle = (low + high + 1) // 2
    left = terms[middle] if middle == low else _balanced_tree(function, terms, offsets, low, middle - 1)
    right = terms[middle + 1] if middle == high else _balanced_tree(function, terms, offsets, middle + 1, high)
    return ast.Call(offsets[middle], function, None, [left, right])
