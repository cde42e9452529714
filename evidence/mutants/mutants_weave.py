"""Combines all mutants of a Rust file into one source, each behind the switch of mutants_switch.rs."""

import re
from collections import defaultdict
from dataclasses import dataclass

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

PARSER = Parser(Language(tree_sitter_rust.language()))
OPERATIONS = {"binary_expression", "unary_expression", "compound_assignment_expr"}
CONDITIONS = {"==", "!=", "<", "<=", ">", ">=", "&&", "||"}
CONSTANT = {"const_item", "static_item", "const_block", "array_type", "type_arguments", "enum_variant"}
UNVIABLE, UNSWITCHED = "unviable", "not switched"


@dataclass(frozen=True)
class Mutant:
    """A change that cargo-mutants proposes. `key` is stable while its function is unchanged; `start` and `end` count bytes."""

    number: int
    key: str
    name: str
    file: str
    function: str
    genre: str
    start: int
    end: int
    replacement: str


def field(node: Node, name: str) -> str:
    child = node.child_by_field_name(name)
    return child.text.decode() if child and child.text else ""


def place(root: Node, mutant: Mutant, stay_const: list[str]) -> Node | str:
    """The node that gets the switch, or why there is none."""
    path = []
    node = root.descendant_for_byte_range(mutant.start, mutant.end)
    while node:
        path.append(node)
        if node.type in CONSTANT or (node.parent and node == node.parent.child_by_field_name("length")):
            return UNSWITCHED
        node = None if node.type == "function_item" else node.parent
    if path[-1].type != "function_item" or (const_word(path[-1]) and field(path[-1], "name") in stay_const):
        return UNSWITCHED
    match mutant.genre:
        case "FnValue":
            return path[-2]
        case "MatchArm":
            pattern = path[0].child_by_field_name("pattern")
            return pattern if pattern and any(field(arm, "pattern") == "_" for arm in path[1].children) else UNVIABLE
        case "MatchArmGuard":
            return path[0]
        case "StructField":
            return next(node for node in path if node.type == "struct_expression")
    # Another operator may bind differently, so the switch goes around the whole chain of them.
    outer = next(at for at, node in enumerate(path) if at and node.type not in OPERATIONS)
    return UNVIABLE if path[outer].type == "let_chain" and path[0].type == "&&" else path[outer - 1]


def const_word(function: Node) -> Node | None:
    modifiers = (word for child in function.children if child.type == "function_modifiers" for word in child.children)
    return next((word for word in modifiers if word.type == "const"), None)


def switch(source: bytes, node: Node, original: str, mutants: list[Mutant]) -> str:
    """`node` with its mutants, each between marks by which `culprit` finds it."""

    def marked(mutant: Mutant, text: str) -> str:
        return f"/*<{mutant.number}*/{text}/*>*/"

    def on(mutant: Mutant) -> str:
        return f"crate::switch::on({mutant.number})"

    def changed(mutant: Mutant) -> str:
        return f"{source[node.start_byte : mutant.start].decode()} {mutant.replacement} {source[mutant.end : node.end_byte].decode()}"

    if mutants[0].genre == "MatchArm":
        return f"{original} if !{on(mutants[0])}"
    if mutants[0].genre == "FnValue":
        if node.parent and field(node.parent, "return_type").startswith("impl Iterator"):
            others = "".join(f"if {on(m)} {{ {marked(m, f'Some({m.replacement}.collect())')} }} else " for m in mutants)
            return f"{{ crate::switch::either({original}, {others} {{ None }}) }}"
        return "{" + "".join(f"if {on(m)} {{ {marked(m, f'return {m.replacement}')}; }}" for m in mutants) + original[1:]
    tested = node.parent is not None and node == node.parent.child_by_field_name("condition")
    if tested or field(node, "operator") in CONDITIONS:
        original = f"crate::switch::saw(&{[m.number for m in mutants]}, {original})"
    # The original comes first and so decides the type.
    others = "".join(f"_ if {on(m)} => {marked(m, changed(m))}," for m in mutants)
    return f"(match () {{ _ if !({' || '.join(map(on, mutants))}) => {original}, {others} _ => loop {{}} }})"


def weave(source: bytes, mutants: list[Mutant], stay_const: list[str]) -> tuple[bytes, dict[str, str]]:
    """Returns the new source, and verdicts for the mutants that it cannot include. Functions lose their `const`, except those named."""
    root = PARSER.parse(source).root_node
    places, left_out = defaultdict(list), {}
    for mutant in mutants:
        found = place(root, mutant, stay_const)
        if isinstance(found, str):
            left_out[mutant.key] = found
        else:
            places[found.id].append(mutant)

    def render(node: Node) -> str:
        function = node.parent and node.parent.parent
        if node.type == "const" and function and node == const_word(function) and field(function, "name") not in stay_const:
            return ""
        text, at = "", node.start_byte
        for child in node.children:
            text += source[at : child.start_byte].decode() + render(child)
            at = child.end_byte
        text += source[at : node.end_byte].decode()
        return switch(source, node, text, places[node.id]) if node.id in places else text

    return render(root).encode(), left_out


def culprit(woven: bytes, at: int) -> int | None:
    """The number of the mutant that the byte `at` belongs to."""
    marks = re.findall(rb"/\*(?:<(\d+)|>)\*/", woven[:at])
    return int(marks[-1]) if marks and marks[-1] else None
