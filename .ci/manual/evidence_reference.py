"""Generates the lists of attack tests, fuzz targets, mutants and system test templates from their sources."""

import ast
import re
import sys
import tomllib
from collections import defaultdict
from collections.abc import Iterator

from markup import document, prose, table
from repository import FUZZ_TARGETS, MUTANTS, TEMPLATES, files, read

ATTACKS = "docs/internals/attacks.md"

FUZZ_INTRODUCTION = """\
The input and the checks of every [fuzz target](../../fuzz/README.md). Member 3 is the adversary."""
MUTANT_INTRODUCTION = """\
The rules that [mutation testing](mutants.md) breaks in the signer node, by the
[simulator's](simulator.md) model, and the faults that it plants in the policy crate."""
TEMPLATE_INTRODUCTION = "The scenarios of the [system test](system-test.md). `--template NAME` runs one."
# Each model of the simulator, and the file with the enum of its rules.
MODELS = {
    "Schedules": "signer-node/simulator/bug.rs",
    "Rolling limits": "signer-node/simulator/limits/rule.rs",
    "Governance records": "signer-node/simulator/records/rule.rs",
    "Idempotency keys": "signer-node/simulator/idempotency/rule.rs",
    "Transfers": "signer-node/simulator/transfers/rule.rs",
}

ATTACK_HEADING = re.compile(r"^(?=## A\d+ )", re.MULTILINE)
ATTACK_TEST = re.compile(r"^ *(?:pub\(super\) )?(?:async )?fn (((?:a\d+_)+)\w*)\(", re.MULTILINE)
LISTED_TEST = re.compile(r"^- `a\d+_.*\n", re.MULTILINE)
DOCUMENTED_VARIANT = re.compile(r"((?:^    /// .*\n)+)    (\w+),$", re.MULTILINE)


def attack_page() -> str:
    """Keeps the page's headings and notes, and lists each attack's tests below them."""
    tests: defaultdict[str, list[str]] = defaultdict(list)
    for path in files("*.rs"):
        for name, numbers in ATTACK_TEST.findall(read(path)):
            for attack in numbers.upper().split("_")[:-1]:
                tests[attack].append(f"- `{name}` ({path})")

    introduction, *sections = ATTACK_HEADING.split(read(ATTACKS))
    blocks = [introduction.strip()]
    for section in sections:
        blocks.append(LISTED_TEST.sub("", section).strip())
        blocks.append("\n".join(sorted(tests.pop(section.split()[1], []))))
    if tests:
        sys.exit(f"{ATTACKS} lacks {', '.join(tests)}, which tests name; add a heading for each")
    return "\n\n".join(filter(None, blocks)) + "\n"


def fuzz_page() -> str:
    rows = []
    for target in sorted(tomllib.loads(read("fuzz/Cargo.toml"))["bin"], key=lambda target: target["name"]):
        path = f"fuzz/{target['path']}"
        comment = " ".join(re.findall(r"^//!(.*)", read(path), re.MULTILINE))
        if not comment:
            sys.exit(f"{path} has no module comment; describe its input and checks in one")
        rows.append([f"`{target['name']}`", prose(comment)])
    blocks = [FUZZ_INTRODUCTION, table(["Target", "Input and checks"], rows)]
    return document(FUZZ_TARGETS, "Fuzz targets", blocks)


def mutated_functions(crate: str) -> dict[str, str]:
    """Maps the name of each mutant to the functions that it changes."""
    mutants = tomllib.loads(read(f"evidence/mutants/mutants_{crate}.toml"))
    return {
        name: ", ".join(dict.fromkeys(f"`{place['function']}` in `{place['file']}`" for place in places))
        for name, places in mutants.items()
    }


def mutant_blocks() -> Iterator[str]:
    yield MUTANT_INTRODUCTION
    functions = mutated_functions("node")
    for title, path in MODELS.items():
        rows = [
            [f"`{name}`", prose(comment.replace("///", "")), functions.pop(name, "the simulator's model of the node")]
            for comment, name in DOCUMENTED_VARIANT.findall(read(path))
        ]
        yield f"## {title}"
        yield table(["Name", "Bug" if path.endswith("bug.rs") else "Rule", "Broken in"], rows)
    if functions:
        sys.exit(f"no rule of the simulator documents {', '.join(functions)}; add a doc comment to its variant")

    yield "## Policy"
    yield table(["Fault", "Planted in"], [[f"`{name}`", place] for name, place in mutated_functions("policy").items()])


def docstring(path: str, function: str) -> str:
    for node in ast.parse(read(path)).body:
        if isinstance(node, ast.FunctionDef) and node.name == function and (text := ast.get_docstring(node)):
            return text
    sys.exit(f"{path}: {function} has no docstring; describe its scenario in one")


def template_page() -> str:
    path = "tests/system/templates.py"
    source = read(path)
    scenarios = {name.replace("_", "-"): docstring(path, name) for name in re.findall(r"@template\ndef (\w+)", source)}
    for name, module, function in re.findall(r'^ +"([\w-]+)": (\w+)\.(\w+),$', source, re.MULTILINE):
        scenarios[name] = docstring(f"tests/system/operations/{module}.py", function)
    rows = [[f"`{name}`", prose(scenario)] for name, scenario in scenarios.items()]
    blocks = [TEMPLATE_INTRODUCTION, table(["Template", "Scenario"], rows)]
    return document(TEMPLATES, "Templates of the system test", blocks)


def book_only_pages() -> dict[str, str]:
    mutants = document(MUTANTS, "List of mutants", list(mutant_blocks()))
    return {FUZZ_TARGETS: fuzz_page(), MUTANTS: mutants, TEMPLATES: template_page()}
