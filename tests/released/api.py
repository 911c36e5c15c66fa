#!/usr/bin/env python3
"""Compares the public Rust API with that of each release. It follows items that moved to another of our crates.

  api.py list DOC      prints a line for each thing that a program can rely on; a release keeps them in NAME/api.txt.xz
  api.py check DOC     exits with 1 and prints each released line that no longer holds, each new line that
                       offered.txt does not cover, and each new type that could not gain a member

DOC is the folder that `RUSTDOC=tests/released/rustdoc-json.sh cargo doc --workspace --no-deps --lib` fills.
"""
import json
import lzma
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

CRATES = {path.stem: json.loads(path.read_text()) for path in Path(sys.argv[2]).glob("tidemark*.json")}
DEFINED = {
    (entry["kind"], *entry["path"]): (crate, number)
    for crate in CRATES.values() for number, entry in crate["paths"].items() if number in crate["index"]
}
# Other programs do not name these crates. What a released crate re-exports from them counts under that crate's name.
INTERNAL = {
    f"tidemark_{name}" for name in ["assembly", "authority", "coordinators", "export", "failure", "jobs", "messages", "storage"]
}
# The compiler implements these traits, and programs on stable Rust cannot name them.
UNSTABLE = {"Freeze", "StructuralPartialEq", "UnsafeUnpin"}
# ARCHITECTURE.md explains why the broker's crate may differ in these lines, and why the oldest list has none of them.
EXCUSED = re.compile(
    r"^all .* tidemark_server::(?!.*PemSource)"
    r"|^(field|fn) \S*(TlsSettings|DocumentSource|TlsContext).*(PemSource|TlsError)"
    r"|Deduplicator::append\(Self, & Bytes"
    # rustdoc also lists a conversion under its source, if that is in the same crate. Its target has the line that counts.
    r"|^impl From<(?:& )?(\w+)> for \S*::\4$"
)


def text(crate: Any, node: Any) -> str:
    """Writes a type, a bound or a signature. A named type appears without its module, so that it may move."""
    if isinstance(node, list):
        return " ".join(filter(None, (text(crate, part) for part in node)))
    if not isinstance(node, dict):
        return node if isinstance(node, str) and node != "none" else ""
    if "id" in node:
        name = crate["paths"].get(str(node["id"]), {"path": [node["path"]]})["path"][-1]
        return f"{name}<{arguments}>" if (arguments := text(crate, node["args"])) else str(name)
    if "inputs" in node and "is_c_variadic" in node:
        return f"({', '.join(text(crate, kind) for _, kind in node['inputs'])}) -> {text(crate, node['output'])}"
    if "self_type" in node:
        return f"{text(crate, node['self_type'])}::{node['name']}"
    if "borrowed_ref" in node:
        to = node["borrowed_ref"]
        return " ".join(["&", *["'static"] * (to["lifetime"] == "'static"), *["mut"] * to["is_mutable"], text(crate, to["type"])])
    inner = text(crate, list(node.values()))
    return f"[{inner}]" if "slice" in node or "array" in node else f"({inner})" if "tuple" in node else inner


def members(crate: Any, numbers: list[int | None]) -> list[Any]:
    return [crate["index"][str(number)] for number in numbers if str(number) in crate["index"]]


def fields(crate: Any, path: str, kind: Any, is_open: bool, may_grow: bool) -> Iterator[str]:
    """Lists the fields. A program can build the type unless some are private, and name all unless more may come."""
    shape = next(iter(kind.values())) if isinstance(kind, dict) else []
    numbers = shape["fields"] if isinstance(shape, dict) else shape
    yield from (f"field {path}.{it['name']}: {text(crate, it['inner'])}" for it in members(crate, numbers))
    if not (is_open or None in numbers or isinstance(shape, dict) and shape["has_stripped_fields"]):
        names = "" if may_grow else " ".join(sorted(it["name"] for it in members(crate, numbers)))
        yield f"all fields of {path} are public: {names}"


def lines(crate: Any, number: str, path: str) -> Iterator[str]:
    if number not in crate["index"]:
        entry = crate["paths"][number]
        if (entry["kind"], *entry["path"]) not in DEFINED:
            yield f"{entry['kind']} {path}"
            return
        crate, number = DEFINED[entry["kind"], *entry["path"]]
    item = crate["index"][number]
    [(kind, inner)] = item["inner"].items()
    if kind == "function":
        signature = text(crate, inner["sig"])
        if inner["header"]["is_async"]:
            signature = "{} -> Future<Output {}>".format(*signature.rsplit(" -> ", 1))
        yield f"{'unsafe ' * inner['header']['is_unsafe']}fn {path}{signature} {text(crate, inner['generics'])}"
        yield from [f"const fn {path}"] * inner["header"]["is_const"]
        return
    parameters = [it["name"] for it in inner.get("generics", {}).get("params", []) if not it["kind"].get("type", {}).get("default")]
    yield f"{kind} {path} {len(parameters) or ''} {text(crate, inner.get('type'))}"
    is_open = "non_exhaustive" in item["attrs"]
    implementations = [it["inner"]["impl"] for it in members(crate, inner.get("impls", []))]
    implementations = [it for it in implementations if not it["is_negative"] and not it["blanket_impl"]]
    traits = {text(crate, it["trait"]): members(crate, it["items"]) for it in implementations if it["trait"]}
    for name in traits.keys() - UNSTABLE:
        yield f"impl {name} for {path} {text(crate, [it['inner'].get('assoc_type') for it in traits[name]])}"
    children = members(crate, inner.get("items", []) + inner.get("variants", []))
    if kind in ("struct", "variant"):
        # Settings that are built from `Default` may gain fields.
        yield from fields(crate, path, inner["kind"], is_open, "Default" in traits)
    elif kind in ("enum", "trait") and not is_open:
        required = [it["name"] for it in children if not it["inner"].get("function", {}).get("has_body")]
        yield f"all required members of {path}: {' '.join(sorted(required))}"
    for child in children + members(crate, [n for it in implementations if not it["trait"] for n in it["items"]]):
        if use := child["inner"].get("use"):
            yield from lines(crate, str(use["id"]), path if use["is_glob"] else f"{path}::{use['name']}")
        else:
            yield from lines(crate, str(child["id"]), f"{path}::{child['name']}")


def subject(line: str) -> str:
    """Returns the path of the item that a line is about."""
    return str(re.findall(r"tidemark\w*(?:(?:::|\.)\w+)*", line)[0])


def unchosen(additions: list[str], known: set[str]) -> Iterator[str]:
    """Names the additions that nobody has chosen to offer, and the new types that are not `#[non_exhaustive]`."""
    entries = Path(__file__).with_name("offered.txt").read_text(encoding="utf-8-sig").splitlines()
    offered = {entry for line in entries if (entry := line.partition("#")[0].strip())}
    used = set()
    unlisted = set()
    types = {subject(line) for line in additions if line.startswith(("struct ", "enum "))} - known
    for line in additions:
        covering = {entry for entry in offered if re.match(rf"{re.escape(entry)}\b", subject(line))}
        used |= covering
        if not covering:
            unlisted.add(subject(line))
        elif line.startswith("all ") and subject(line) in types:
            yield f"The new type {subject(line)} must be #[non_exhaustive], so that it can gain members."
    for path in sorted(path for path in unlisted if re.sub(r"(::|\.)\w+$", "", path) not in unlisted - {path}):
        yield f"{path} is new or has new members. Make that #[doc(hidden)], or add it to tests/released/offered.txt."
    yield from (f"Remove {entry} from tests/released/offered.txt, because it is not new." for entry in sorted(offered - used))


now = {
    line.strip() for name, crate in CRATES.items() if name not in INTERNAL for line in lines(crate, str(crate["root"]), name)
}
if sys.argv[1] == "list":
    print("\n".join(sorted(now)))
else:
    releases = sorted(Path(__file__).parent.glob("*/api.txt.xz"))
    listed = {line: path.parent.name for path in releases for line in lzma.decompress(path.read_bytes()).decode().splitlines()}
    released = {line: name for line, name in listed.items() if not EXCUSED.search(line)}
    broken = [f"This line of release {name} no longer holds: {line}" for line, name in released.items() if line not in now]
    new = sorted(line for line in now - listed.keys() if not EXCUSED.search(line))
    refused = list(unchosen(new, set(map(subject, listed))))
    print(*broken, *refused, f"{len(released) - len(broken)} of {len(released)} lines of {len(releases)} releases hold.", sep="\n")
    sys.exit(bool(broken or refused) or not releases)
