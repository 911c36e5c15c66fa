"""Compares two servers' lines. The arguments are ARTEMIS-FILE TIDEMARK-FILE [--whole] [--strict].

--whole says that all scenarios ran, and --strict allows none of the listed differences.
"""

import re
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent


def read(path):
    lines = Path(path).read_text(encoding="utf-8").splitlines()
    return dict(line.split(": ", 1) for line in lines if line and not line.startswith("#"))


def documented():
    pages = [HERE.parents[2] / "docs" / name for name in ("amqp.md", "stomp.md")]
    text = "".join(page.read_text(encoding="utf-8") for page in pages if page.exists())
    return set(re.split(r"[\s,]+", " ".join(re.findall(r"<!--(.*?)-->", text, re.DOTALL))))


def problems(artemis, tidemark, listed, whole):
    for name in sorted(listed.keys() - documented()):
        yield f"No comment in docs/amqp.md or docs/stomp.md names the difference {name}."
    if whole:
        for name in sorted((artemis | listed).keys() - tidemark.keys()):
            yield f"No scenario named {name} has run against Tidemark."
    for name, seen in tidemark.items():
        if artemis.get(name, "").startswith("FAILED"):
            yield f"{name} fails on Artemis: {artemis[name]}"
        elif name in listed and seen == artemis.get(name):
            yield f"{name} no longer differs. Remove it from differences.txt and from the manual."
        elif seen != listed.get(name, artemis.get(name)):
            sources = {"Artemis": artemis, "listed": listed, "Tidemark": tidemark}
            rows = [f"\n  {source:9}{lines[name]}" for source, lines in sources.items() if name in lines]
            yield f"{name} differs:" + "".join(rows)


def main():
    artemis, tidemark = read(sys.argv[1]), read(sys.argv[2])
    listed = {} if "--strict" in sys.argv else read(HERE / "differences.txt")
    found = list(problems(artemis, tidemark, listed, "--whole" in sys.argv))
    print(*found, f"amqp: {len(tidemark)} scenarios, {len(listed)} listed differences, {len(found)} problems", sep="\n")
    sys.exit(bool(found))


main()
