"""Generated expressions have the same values as in SQLite.

The generator writes only the parentheses that precedence needs. SQLite gets the same text, apart from the names of the
fields, and from `/`, which does not round here.
"""

import json
import math
import os
import random
import re
import sqlite3

from program import tidemark, write

SEED = int(os.environ.get("REPLAY_SEED", "1"))
OR, AND, NOT, PREDICATE, SUM, PRODUCT, SIGNED, OPERAND = range(8)
TEXTS = ["", "a", "ab", "Ab", "a%", "a_b", "it's", "b", "abab", "z!"]
chance = random.Random(SEED)


def at_least(level, expression):
    own, text = expression
    return text if own >= level else f"({text})"


def quoted(text):
    return "'" + text.replace("'", "''") + "'"


def pick(depth, leaves, branches):
    return chance.choice(branches)() if depth and chance.random() < 0.85 else (OPERAND, chance.choice(leaves))


def binary(level, operators, left, right):
    return level, f"{at_least(level, left)} {chance.choice(operators)} {at_least(level + 1, right)}"


def call(name, *arguments):
    return OPERAND, f"{name}({', '.join(text for _, text in arguments)})"


def integer(depth):
    def inner():
        return integer(depth - 1)

    return pick(depth, ["value.i", "value.j", "value.list[1]", "offset", str(chance.randrange(8))], [
        lambda: binary(SUM, "+-", inner(), inner()),
        lambda: binary(PRODUCT, "*%", inner(), inner()),
        lambda: (SIGNED, f"- {at_least(SIGNED, inner())}"),
        lambda: call("ABS", inner()),
        lambda: call("COALESCE", inner(), inner()),
    ])  # fmt: skip


def number(depth):
    def inner():
        return number(depth - 1)

    return pick(depth, ["value.x", "value.loc.y", "0.5", "2.25", "1e1"], [
        lambda: integer(depth - 1),
        lambda: binary(SUM, "+-", inner(), inner()),
        lambda: binary(PRODUCT, "*/", inner(), inner()),
        lambda: call(chance.choice(["ABS", "FLOOR", "ROUND"]), inner()),
        lambda: call("COALESCE", inner(), inner()),
        lambda: (OPERAND, f"CAST({integer(depth - 1)[1]} AS DOUBLE)"),
    ])  # fmt: skip


def text(depth):
    return pick(depth, ["key", "value.s", quoted(chance.choice(TEXTS))], [
        lambda: call(chance.choice(["LOWER", "UPPER"]), text(depth - 1)),
        lambda: call("COALESCE", text(depth - 1), text(depth - 1)),
        lambda: (OPERAND, f"CAST({integer(0)[1]} AS TEXT)"),
    ])  # fmt: skip


def truth(depth):
    kind, maybe = chance.choice([integer, number, text]), chance.choice(["", "NOT "])
    pattern = "".join(chance.choices(["a", "b", "A", "%", "_", "!%", "!_", "!!"], k=chance.randrange(4)))

    def operand(kind=kind):
        return at_least(SUM, kind(chance.randrange(depth)))

    return pick(depth, ["value.on", "TRUE", "FALSE"], [
        lambda: binary(OR, ["OR"], truth(depth - 1), truth(depth - 1)),
        lambda: binary(AND, ["AND"], truth(depth - 1), truth(depth - 1)),
        lambda: (NOT, f"NOT {at_least(NOT, truth(depth - 1))}"),
        lambda: (PREDICATE, f"{operand()} {chance.choice(['=', '<>', '!=', '<', '<=', '>', '>='])} {operand()}"),
        lambda: (PREDICATE, f"{operand()} IS {maybe}NULL"),
        lambda: (PREDICATE, f"{operand()} {maybe}IN ({operand()}, {operand()}, {operand()})"),
        lambda: (PREDICATE, f"{operand()} {maybe}BETWEEN {operand()} AND {operand()}"),
        lambda: (PREDICATE, f"{operand(text)} {maybe}LIKE {quoted(pattern)} ESCAPE '!'"),
    ])  # fmt: skip


def reading():
    fields = {
        "i": chance.randrange(-5, 6),
        "j": chance.randrange(4),
        "x": chance.randrange(-40, 40) / 4,
        "s": chance.choice(TEXTS),
        "on": chance.random() < 0.5,
        "loc": {"y": chance.randrange(-8, 8) / 8},
        "list": [1, 2, 3][: chance.randrange(4)],
    }
    kept = {name: value if chance.random() < 0.9 else None for name, value in fields.items() if chance.random() < 0.9}
    return chance.choice([None, *TEXTS]), json.dumps(kept)


def for_sqlite(expression):
    expression = re.sub(r"value(\.[a-z.]+(\[1\])?)", r"json_extract(value, '$\1')", expression)
    return expression.replace(" / ", " * 1.0 / ").replace("offset", "(rowid - 1)")


def test_generated_expressions_agree_with_sqlite():
    records = [reading() for _ in range(60)]
    write("language", records)
    database = sqlite3.connect(":memory:")
    database.executescript("PRAGMA case_sensitive_like = true; CREATE TABLE t (key, value)")
    database.executemany("INSERT INTO t VALUES (?, ?)", records)
    database.create_function("FLOOR", 1, lambda x: x if x is None else float(math.floor(x)))
    values = set()
    for _ in range(150):
        condition, columns = truth(4)[1], []
        while len(", ".join(columns)) < 2500:
            columns.append(f"{chance.choice([truth, truth, number, integer, text])(4)[1]} AS c{len(columns)}")
        for where in ["TRUE", condition]:
            printed = tidemark("consume", "language", "--where", where, "--select", ", ".join(["offset", *columns]))
            rows = [list(json.loads(line).values()) for line in printed.splitlines()]
            expected = database.execute(for_sqlite(f"SELECT offset, {', '.join(columns)} FROM t WHERE {where}")).fetchall()
            assert [row[0] for row in rows] == [row[0] for row in expected], f"seed {SEED}: {where}"
            for row, other in zip(rows, expected, strict=True):
                for column, one, two in zip(columns, row[1:], other[1:], strict=True):
                    assert one == two, f"seed {SEED}: {column} of {records[row[0]]}"
                    values.add(repr(one))
    assert {"True", "False", "None"} < values and len(values) > 500
