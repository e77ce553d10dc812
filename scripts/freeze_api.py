#!/usr/bin/env python3
"""Writes tests/api/released/vVERSION.rs: what a program can write against this checkout, unless an earlier release has the same line.

Run it on the commit of a release. It covers the documented items and the hidden items that their signatures name, and
tests/api/main.rs describes the lines. cargo-semver-checks cannot replace it, because netbelt re-exports its API from other crates:
https://github.com/obi1kenobi/cargo-semver-checks/issues/638
"""

import json
import os
import re
import subprocess
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

Json = Any
# The path of an item's definition, which is the same in the JSON of every crate.
Key = tuple[str, ...]

ROOT = Path(__file__).resolve().parent.parent
RELEASED = Path("tests/api/released")
# The crates on which users depend directly, each with the module of netbelt that re-exports it.
STANDALONE = {"netbelt_client": "client"}
# The version of rustdoc's JSON in the Rust of `rust-version`.
FORMAT = 57
# rustdoc names a foreign item by its definition. These tables turn that into a public path.
FACADES = {"core": "std", "alloc": "std", "serde_core": "serde", "clap_builder": "clap"}
PUBLIC_MODULES = {"atomic", "broadcast", "codec", "de", "io", "mpsc", "net", "oneshot", "sync", "task", "time", "watch"}
# The names that Rust's prelude and that of tests/api provide.
PRELUDE = re.compile(
    r"(std::(option|result|vec|string|boxed|clone|cmp|marker|default|convert|future|collections|panic|path)|bytes)::"
    r"(Option|Result|Vec|(To)?String|Box|Clone|(Partial)?(Eq|Ord)|Copy|Send|Sync|Sized|Unpin|Default|(Try)?(From|Into)|AsRef|Future"
    r"|BTree(Map|Set)|(Ref)?UnwindSafe|Path(Buf)?|Bytes)"
    r"|std::(fmt::(Debug|Display)|hash::Hash|net::SocketAddr|time::Duration|iter::(Into)?Iterator|ops::Fn(Mut|Once)?)"
)
AUTO = {"Send", "Sync", "Unpin", "UnwindSafe", "RefUnwindSafe"}
UNSTABLE_OR_IMPLICIT = {"Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone", "Drop"}


def variant(value: Json) -> tuple[str, Json]:
    """Returns the name and the content of an enum in serde's encoding."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return text and f"<{text}>"


@dataclass
class Crate:
    doc: Json

    def item(self, number: int) -> Json:
        return self.doc["index"][str(number)]

    def key(self, number: int) -> Key:
        return tuple(self.doc["paths"][str(number)]["path"])

    def documented(self, numbers: Iterable[int | None]) -> list[Json]:
        items = (self.item(number) for number in numbers if number is not None)
        return [item for item in items if not is_hidden(item)]


Entry = tuple[Crate, Json]


class Api:
    """The items of the workspace, and the paths by which a user reaches them."""

    def __init__(self, crates: dict[str, Crate], dependencies: set[str]) -> None:
        self.crates = crates
        self.dependencies = dependencies
        self.items: dict[Key, Entry] = {}
        self.modules: dict[Key, Entry] = {}
        for crate in crates.values():
            for number, it in crate.doc["paths"].items():
                if it["crate_id"] == 0 and number in crate.doc["index"]:
                    (self.modules if it["kind"] == "module" else self.items)[tuple(it["path"])] = crate, crate.item(number)
        self.paths: dict[Key, str] = {}
        self.names = dict(self.walk(("netbelt",), "", with_hidden=False))
        self.documented = [key for key in self.paths if key in self.items]
        for name in sorted(crates):
            list(self.walk((name,), "" if name == "netbelt" else f"{name}::", with_hidden=True))

    def children(self, crate: Crate, module: Json, with_hidden: bool) -> Iterator[tuple[str, Key, bool]]:
        """Yields the name and the key of each item in a module, and whether it is a module."""
        for child in map(crate.item, module["inner"]["module"]["items"]):
            kind, inner = variant(child["inner"])
            if is_hidden(child) and not with_hidden:
                continue
            name, number = (inner["name"], inner["id"]) if kind == "use" else (child["name"], child["id"])
            if kind == "use" and inner["is_glob"]:
                source = (crate, crate.item(number)) if str(number) in crate.doc["index"] else self.modules[crate.key(number)]
                yield from self.children(*source, with_hidden)
            else:
                yield name, crate.key(number), crate.doc["paths"][str(number)]["kind"] == "module"

    def walk(self, root: Key, prefix: str, with_hidden: bool) -> Iterator[tuple[str, list[str]]]:
        """Gives each item below `root` its shortest path, unless it has one. Yields each module with the names in it."""
        queue = deque([(root, prefix)])
        while queue:
            module, prefix = queue.popleft()
            children = sorted(self.children(*self.modules[module], with_hidden))
            yield prefix, sorted({name for name, _, _ in children})
            for name, key, is_module in children:
                if is_module:
                    queue.append((key, f"{prefix}{name}::"))
                else:
                    self.paths.setdefault(key, prefix + name)

    def associated_types(self, path: str) -> Iterator[str]:
        """Yields the names of the associated types of the workspace's trait at `path`, and of its supertraits."""
        for crate, item in (self.items[key] for key, it in self.paths.items() if it == path and key in self.items):
            trait = item["inner"]["trait"]
            yield from (it["name"] for it in crate.documented(trait["items"]) if "assoc_type" in it["inner"])
            for bound in (it["trait_bound"] for it in trait["bounds"] if "trait_bound" in it):
                yield from self.associated_types(self.path(crate.key(bound["trait"]["id"])))

    def path(self, key: Key) -> str:
        if key in self.paths:
            return self.paths[key]
        crate, *modules, name = key
        crate = FACADES.get(crate, crate)
        if crate != "std" and crate not in self.dependencies:
            return "_"  # tests/api cannot name the crate
        kept = [it for at, it in enumerate(modules) if crate == "std" and at == 0 or it in PUBLIC_MODULES]
        path = "::".join([crate, *dict.fromkeys(kept), name])
        return name if PRELUDE.fullmatch(path) else path


@dataclass
class Printer:
    """Prints the types of one crate as Rust, and records the workspace's items that they name."""

    api: Api
    crate: Crate
    named: set[Key] = field(default_factory=set)
    # Replaces `Self`.
    this: str = "Self"
    # Replaces elided lifetimes.
    elided: str = ""
    # Is added to each `impl Trait`.
    extra_bounds: str = ""

    def path(self, path: Json, constraints: Iterable[str] = ()) -> str:
        key = self.crate.key(path["id"])
        if key[0] in self.api.crates:
            self.named.add(key)
        return self.api.path(key) + self.arguments(path["args"], constraints)

    def arguments(self, arguments: Json, constraints: Iterable[str] = ()) -> str:
        if not arguments:
            return angled(constraints)
        kind, inner = variant(arguments)
        if kind == "parenthesized":
            return self.callable(inner["inputs"], inner["output"])
        own = [self.term(it) for it in inner["args"]]
        for it in inner["constraints"]:
            kind, binding = variant(it["binding"])
            own.append(it["name"] + (f" = {self.term(binding)}" if kind == "equality" else f": {self.bounds(binding)}"))
        return angled([*own, *constraints])

    def callable(self, inputs: Iterable[Json], output: Json) -> str:
        inside = replace(self, elided="")
        return f"({', '.join(map(inside.type, inputs))})" + (f" -> {inside.type(output)}" if output else "")

    def term(self, term: Json) -> str:
        kind, inner = variant(term)
        return self.type(inner) if kind == "type" else self.lifetime(inner) if kind == "lifetime" else str(inner["expr"])

    def lifetime(self, name: str | None) -> str:
        return self.elided if self.elided and name in (None, "'_") else name or ""

    def binder(self, inner: Json) -> str:
        return f"for{angled(it['name'] for it in inner['generic_params'])} " if inner["generic_params"] else ""

    def bounds(self, bounds: Iterable[Json]) -> str:
        def bound(kind: str, inner: Json) -> str:
            if kind == "trait_bound":
                return self.binder(inner) + ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])
            if kind == "use":
                return f"use<{', '.join(self.lifetime(variant(it)[1]) for it in inner)}>"
            return self.lifetime(inner)

        return " + ".join(bound(*variant(it)) for it in bounds)

    def type(self, of: Json) -> str:
        kind, inner = variant(of)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic" | "primitive":
                return {"Self": self.this, "never": "!"}.get(inner, str(inner))
            case "tuple":
                return f"({', '.join(map(self.type, inner))}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                target = self.type(inner["type"])
                target = f"({target})" if re.match(r"(impl|dyn) .* \+ ", target) else target
                return "&" + f"{self.lifetime(inner['lifetime'])} {'mut ' * inner['is_mutable']}{target}".lstrip()
            case "impl_trait":
                return f"impl {self.bounds(inner)}{self.extra_bounds}"
            case "dyn_trait":
                traits = [self.binder(it) + self.path(it["trait"]) for it in inner["traits"]]
                return "dyn " + " + ".join(traits + [self.lifetime(inner["lifetime"])] * bool(inner["lifetime"]))
            case "function_pointer":
                return f"{self.binder(inner)}fn" + self.callable((it for _, it in inner["sig"]["inputs"]), inner["sig"]["output"])
            case "qualified_path":
                owner = self.type(inner["self_type"])
                if inner["trait"] and (inner["trait"]["path"] or not owner.isidentifier()):
                    owner = f"<{owner} as {self.path(inner['trait'])}>"
                return f"{owner}::{inner['name']}{self.arguments(inner['args'])}"
        sys.exit(f"cannot print the type {of}")

    def generics(self, generics: Json) -> "Generics":
        result = Generics()
        for parameter in generics["params"]:
            name, (kind, inner) = parameter["name"], variant(parameter["kind"])
            if kind == "type" and inner["is_synthetic"]:
                continue
            result.parameters.append(f"const {name}: {self.type(inner['type'])}" if kind == "const" else name)
            bounds = " + ".join(inner["outlives"]) if kind == "lifetime" else self.bounds(inner.get("bounds", []))
            result.conditions += [f"{name}: {bounds}"] * bool(bounds)
        for kind, inner in map(variant, generics["where_predicates"]):
            if kind == "bound_predicate":
                result.conditions.append(f"{self.binder(inner)}{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
            else:
                result.conditions.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}")
        return result


@dataclass
class Generics:
    parameters: list[str] = field(default_factory=list)
    conditions: list[str] = field(default_factory=list)

    def __add__(self, other: "Generics") -> "Generics":
        return Generics(list(dict.fromkeys(self.parameters + other.parameters)), self.conditions + other.conditions)

    def names(self) -> list[str]:
        return [it.removeprefix("const ").split(":")[0] for it in self.parameters]

    def declaration(self) -> str:
        return angled(sorted(self.parameters, key=lambda it: not it.startswith("'")))

    def where(self) -> str:
        return f" where {', '.join(dict.fromkeys(self.conditions))}" if self.conditions else ""

    def function(self, inputs: str, output: str, body: str, name: str = "f") -> str:
        return f"fn {name}{self.declaration()}({inputs}){output and f' -> {output}'}{self.where()} {{ {body} }}"


def qualifiers(function: Json) -> str:
    return "".join(f"{word} " for word in ("const", "async") if function["header"][f"is_{word}"])


def callers(out: Printer, outer: Generics, path: str, function: Json) -> Iterator[str]:
    own, inputs, output = out.generics(function["generics"]), function["sig"]["inputs"], function["sig"]["output"]
    names = [chr(ord("a") + at) for at in range(len(inputs))]
    explicit = angled(it for it in own.names() if not it.startswith("'"))
    call = f"{path}{explicit and '::'}{explicit}({', '.join(names)})"
    generics, result = outer + own, out.type(output) if output else ""
    # A function without `self` cannot elide the lifetime that its result shares with the first of several references.
    borrows_self = bool(inputs) and inputs[0][0] == "self" and "borrowed_ref" in inputs[0][1]
    first = ""
    if borrows_self and output and result != (named := replace(out, elided="'s").type(output)):
        generics, result, first = Generics(["'s"]) + generics, named, "'s"

    def arguments(out: Printer) -> str:
        types = (replace(out, elided="" if at else first).type(it) for at, (_, it) in enumerate(inputs))
        return ", ".join(f"{name}: {it}" for name, it in zip(names, types))

    is_async = function["header"]["is_async"]
    yield qualifiers(function) + generics.function(arguments(out), result, call + ".await" * is_async)
    if is_async or "impl " in result:
        sendable = arguments(replace(out, extra_bounds=" + Send + Sync"))
        types = [it for it in generics.parameters if it.isidentifier()]
        for subject, bounds in (it.split(": ", 1) for it in generics.conditions):
            traits = re.findall(r"[\w:]+", re.sub("<.*>", "", bounds))
            types += [f"{subject}::{name}" for trait in traits for name in out.api.associated_types(trait)]
        yield (generics + Generics([], [f"{it}: Send + Sync" for it in types])).function(sendable, "", f"send({call})")


def member_lines(out: Printer, generics: Generics, owner: str, members: Iterable[Json]) -> Iterator[str]:
    for member in members:
        kind, inner = variant(member["inner"])
        if kind == "function":
            yield from callers(out, generics, f"{owner}::{member['name']}", inner)
        elif kind == "assoc_const":
            yield generics.function("", replace(out, elided="'static").type(inner["type"]), f"{owner}::{member['name']}")


def fields_of(out: Printer, item: Json, kind: Json, path: str) -> tuple[dict[str, str], str | None]:
    """Returns the types of the documented fields of a struct or a variant, and a literal if a user can write one."""
    shape, inner = variant(kind)
    numbers = inner if shape == "tuple" else inner["fields"] if inner else []
    fields = {it["name"]: out.type(it["inner"]["struct_field"]) for it in out.crate.documented(numbers)}
    if len(fields) < len(numbers) or "non_exhaustive" in item["attrs"] or isinstance(inner, dict) and inner["has_stripped_fields"]:
        return fields, None
    if shape == "tuple":
        return fields, f"{path}({', '.join(f'any::<{it}>()' for it in fields.values())})"
    return fields, f"{path} {{ {', '.join(f'{name}: any::<{it}>()' for name, it in fields.items())} }}" if inner else path


def field_checks(path: str, fields: dict[str, str]) -> str:
    # Unlike a reference, a raw pointer is not converted by `Deref`.
    checks = (f"if let {path} {{ {name}: it, .. }} = x {{ let _: *const {it} = &raw const *it; }}" for name, it in fields.items())
    return " ".join(checks)


def type_lines(out: Printer, path: str, item: Json) -> Iterator[str]:
    kind, inner = variant(item["inner"])
    generics = out.generics(inner["generics"])
    out.this = this = path + angled(generics.names())
    if kind == "struct":
        shapes = [(path, item, inner["kind"])]
    else:
        variants = out.crate.documented(inner["variants"])
        shapes = [(f"{path}::{it['name']}", it, it["inner"]["variant"]["kind"]) for it in variants]
        if len(variants) == len(inner["variants"]) and "non_exhaustive" not in item["attrs"]:
            arms = " ".join(f"{name} {{ .. }} => {{}}" for name, _, _ in shapes)
            yield generics.function(f"x: {this}", "", f"match x {{ {arms} }}")
    for name, owner, shape in shapes:
        fields, literal = fields_of(out, owner, shape, name)
        if literal:
            yield generics.function("", this, literal)
        elif fields or kind == "enum":
            yield generics.function(f"x: &{this}", "", field_checks(name, fields) or f"if let {name} {{ .. }} = x {{}}")
    for block in (it["inner"]["impl"] for it in out.crate.documented(inner["impls"])):
        if not block["trait"] and (members := out.crate.documented(block["items"])):
            out.this = out.type(block["for"])
            yield from member_lines(out, out.generics(block["generics"]), f"<{out.this}>", members)


def implementation(out: Printer, path: str, trait: Json, members: list[Json]) -> str:
    """Implements a trait for a generic type, with a parameter for each associated type."""
    generics = out.generics(trait["generics"])
    path, own, body = path + angled(generics.names()), Generics(["Own"]), []
    own.conditions += [f"Self: {out.bounds(trait['bounds'])}"] * bool(trait["bounds"])
    for member in members:
        name, (kind, inner) = member["name"], variant(member["inner"])
        if kind == "assoc_type":
            own += Generics([f"Own{name}"], [f"Own{name}: {out.bounds(inner['bounds'])}"] * bool(inner["bounds"]))
            body.append(f"type {name} = Own{name};")
        elif kind == "assoc_const":
            body.append(f"const {name}: {out.type(inner['type'])} = any();")
        else:
            signature = inner["sig"]
            inputs = ", ".join(f"{'self' if it == 'self' else '_'}: {out.type(of)}" for it, of in signature["inputs"])
            output = out.type(signature["output"]) if signature["output"] else ""
            value = "std::future::pending()" if output.startswith("impl Future") else "any()"
            body.append(qualifiers(inner) + out.generics(inner["generics"]).function(inputs, output, value, name))
    user, generics = "User" + angled(own.parameters), generics + own
    block = f"impl{generics.declaration()} {path} for {user}{generics.where()} {{ {' '.join(body)} }}"
    return f"fn f() {{ struct {user}({', '.join(own.parameters)}); {block} }}"


def trait_lines(out: Printer, path: str, trait: Json) -> Iterator[str]:
    def is_required(member: Json) -> bool:
        kind, inner = variant(member["inner"])
        return not inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]

    members = out.crate.documented(trait["items"])
    required = [it for it in map(out.crate.item, trait["items"]) if is_required(it)]
    has_blanket = any("generic" in out.crate.item(it)["inner"]["impl"]["for"] for it in trait["implementations"])
    if not has_blanket and not any(map(is_hidden, required)):
        yield implementation(out, path, trait, required)
        yield implementation(out, path, trait, members)
    out.this = "This"
    generics = out.generics(trait["generics"])
    bound = path + angled(generics.names())
    if trait["is_dyn_compatible"] and not any("assoc_type" in it["inner"] for it in required):
        yield generics.function(f"_: &dyn {bound}", "", "")
    generics += Generics(["This"], [f"This: {bound}"])
    implied = [("This", trait["bounds"])]
    implied += [(f"This::{it['name']}", it["inner"]["assoc_type"]["bounds"]) for it in members if "assoc_type" in it["inner"]]
    for subject, bounds in implied:
        if any("trait_bound" in it for it in bounds):
            yield generics.function(f"x: {subject}", f"impl {out.bounds(bounds)}", "x")
    yield from member_lines(out, generics, f"<This as {bound}>", members)


def item_lines(out: Printer, path: str, item: Json) -> Iterator[str]:
    kind, inner = variant(item["inner"])
    match kind:
        case "struct" | "enum":
            yield from type_lines(out, path, item)
        case "trait":
            yield from trait_lines(out, path, inner)
        case "function":
            yield from callers(out, Generics(), path, inner)
        case "constant":
            yield f"const _: {out.type(inner['type'])} = {path};"
        case "type_alias":
            generics, target = out.generics(inner["generics"]), out.type(inner["type"])
            # An alias leaves out the bounds that its associated types need.
            generics.conditions += [f"{name}: {trait}" for name, trait in re.findall(r"<(\w+) as ([\w:]+)>", target)]
            yield generics.function(f"x: {path}{angled(generics.names())}", target, "x")
        case _:
            sys.exit(f"cannot freeze the {kind} {path}")


def impl_lines(out: Printer, item: Json, frozen: set[Key]) -> Iterator[str]:
    """Covers the impls of a type or a trait that name only frozen items. Impls with the same conditions share a line."""
    kind, inner = variant(item["inner"])
    groups: dict[str, set[str]] = {}
    for block in (it["inner"]["impl"] for it in out.crate.documented(inner.get("impls", inner.get("implementations", [])))):
        if not block["trait"] or block["blanket_impl"] or block["is_negative"]:
            continue
        head = replace(out, named=set())
        head.this = head.type(block["for"])
        generics = head.generics(block["generics"])
        if block["is_synthetic"]:
            generics += head.generics(inner["generics"])
        is_nameable = not re.search(r"(?<![\w'])_\b", head.path(block["trait"])) and head.named <= frozen
        if not is_nameable or out.crate.key(block["trait"]["id"])[-1] in UNSTABLE_OR_IMPLICIT:
            continue
        out.this = head.this
        types = [it for it in out.crate.documented(block["items"]) if "assoc_type" in it["inner"]]
        bound = out.path(block["trait"], [f"{it['name']} = {out.type(it['inner']['assoc_type']['type'])}" for it in types])
        groups.setdefault(generics.function(f"x: {head.this}", "impl BOUNDS", "x"), set()).add(bound)
    for line, bounds in groups.items():
        yield line.replace("BOUNDS", " + ".join(sorted(bounds - AUTO | {"Auto"} if AUTO <= bounds else bounds)))


def standalone_lines(api: Api) -> Iterator[str]:
    """Checks that a crate's names exist, and mean the same items as in netbelt. Otherwise the two globs are ambiguous."""
    for crate, facade in STANDALONE.items():
        for module, names in api.walk((crate,), f"{crate}::", with_hidden=False):
            group = f"{{{', '.join(names)}}}"
            twin = f"netbelt::{facade}{module.removeprefix(crate)}"
            yield f"fn f() {{ use {module}{group}; }}"
            yield f"fn f() {{ mod both {{ pub(super) use {{{module}*, {twin}*}}; }} use both::{group}; }}"


def all_lines(api: Api) -> list[str]:
    lines = [f"fn f() {{ use netbelt::{module}{{{', '.join(names)}}}; }}" for module, names in api.names.items()]
    lines += standalone_lines(api)
    needed = set(api.documented)
    while True:
        frozen = set(needed)
        of_items: list[str] = []
        for key in sorted(frozen, key=api.path):
            if key not in api.paths:
                sys.exit(f"a public signature names {'::'.join(key)}, which has no public path")
            crate, item = api.items[key]
            of_items += item_lines(Printer(api, crate, needed), api.path(key), item)
            of_items += impl_lines(Printer(api, crate, needed), item, frozen)
        if needed == frozen:
            return list(dict.fromkeys(lines + of_items))


def cargo(*arguments: str) -> list[Json]:
    output = subprocess.run(["cargo", *arguments, "--locked"], check=True, stdout=subprocess.PIPE, text=True).stdout
    return [json.loads(line) for line in output.splitlines()]


class Workspace:
    """Runs rustdoc and rustc on the libraries of `cargo build`. `cargo doc` would compile all dependencies again."""

    def __init__(self) -> None:
        [metadata] = cargo("metadata", "--format-version=1", "--filter-platform=host-tuple")
        built = [it for it in cargo("build", "--bins", "--message-format=json") if it["reason"] == "compiler-artifact"]
        self.libraries = {it["package_id"]: it for it in built if it["target"]["kind"] in (["lib"], ["proc-macro"])}
        self.search_path = sorted({f"-Ldependency={Path(file).parent}" for it in built for file in it["filenames"]})
        self.dependencies = {it["id"]: it["deps"] for it in metadata["resolve"]["nodes"]}
        self.members = [it for it in metadata["workspace_members"] if it in self.libraries]
        self.root = metadata["resolve"]["root"]
        self.version: str = next(it["version"] for it in metadata["packages"] if it["id"] == self.root)
        self.output = Path(metadata["target_directory"], "api")

    def options(self, package: str) -> list[str]:
        built = [it for it in self.dependencies[package] if it["pkg"] in self.libraries]
        externs = [f"--extern={it['name']}={self.libraries[it['pkg']]['filenames'][0]}" for it in built]
        edition = self.libraries[package]["target"]["edition"]
        return [f"--edition={edition}", "--cap-lints=allow", f"--out-dir={self.output}", *self.search_path, *externs]

    def document(self, package: str) -> tuple[str, Crate]:
        library = self.libraries[package]["target"]
        as_json = ["-Zunstable-options", "--output-format=json", "--document-hidden-items", f"--crate-name={library['name']}"]
        environment = os.environ | {"RUSTC_BOOTSTRAP": "1", "CARGO_PKG_VERSION": self.version}
        subprocess.run(["rustdoc", library["src_path"], *as_json, *self.options(package)], env=environment, check=True)
        doc = json.loads((self.output / f"{library['name']}.json").read_text())
        if doc["format_version"] != FORMAT:
            print(f"rustdoc writes format {doc['format_version']}, and this script was written for {FORMAT}", file=sys.stderr)
        return library["name"], Crate(doc)

    def errors(self, file: Path) -> list[Json]:
        """Compiles one file of tests/api/released."""
        source = f'#[path = "tests/api/prelude.rs"] mod prelude; #[path = "{file}"] mod released;'
        own = f"--extern=netbelt={self.libraries[self.root]['filenames'][0]}"
        command = ["rustc", "-", "--crate-type=lib", "--emit=metadata", "--error-format=json", own, *self.options(self.root)]
        messages = map(json.loads, subprocess.run(command, input=source, stderr=subprocess.PIPE, text=True).stderr.splitlines())
        return [it for it in messages if it["level"] == "error"]


def main() -> None:
    os.chdir(ROOT)
    workspace = Workspace()
    file = RELEASED / f"v{re.sub('[^0-9a-z]', '_', workspace.version)}.rs"
    if file.exists():
        sys.exit(f"{file} exists, and a release is frozen only once")
    earlier = {re.sub(r"fn f\d+", "fn f", line, count=1) for it in RELEASED.glob("*.rs") for line in it.read_text().splitlines()}
    api = Api(dict(map(workspace.document, workspace.members)), {it["name"] for it in workspace.dependencies[workspace.root]})
    lines = [it for it in all_lines(api) if it not in earlier]
    header = [f"// Generated by scripts/freeze_api.py for {workspace.version}. See ../main.rs.", "use crate::prelude::*;"]
    # rustdoc does not show whether a future is `Send`, so the compiler selects among the lines with `send`.
    while True:
        file.write_text("\n".join(header + [it.replace("fn f", f"fn f{at}", 1) for at, it in enumerate(lines)]) + "\n")
        errors = workspace.errors(file)
        spans = [span for error in errors for span in error["spans"] if span["is_primary"] and span["file_name"] == str(file)]
        failed = {lines[span["line_start"] - len(header) - 1] for span in spans}
        not_send = {it for it in failed if "{ send(" in it}
        if not errors:
            break
        if not not_send or not_send != failed:
            sys.exit("".join(it["rendered"] for it in errors) + f"{file} does not compile. Correct this script, and delete the file.")
        print("".join(f"not Send: {it}\n" for it in sorted(not_send)), end="", file=sys.stderr)
        lines = [it for it in lines if it not in not_send]
    if not lines:
        file.unlink()
        print(f"{workspace.version} adds no public item")
        return
    modules = RELEASED / "mod.rs"
    modules.write_text("".join(sorted({*modules.read_text().splitlines(keepends=True), f"mod {file.stem};\n"})))
    print(f"{file}: {len(lines)} lines")


if __name__ == "__main__":
    main()
