"""Seeded schemas and values: what fastavro reads from its own bytes is what a table has."""

import io
import json
import math
import random
from base64 import b64encode
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from itertools import count

import fastavro
import polars
import pytest
from program import tidemark, write

NUMBERS = count()
TIMES = [datetime.min, datetime.max, datetime(1969, 12, 31, 23, 59, 59, 999000), datetime(2026, 12, 28, 10, 0, 0, 1)]


def logical(base, name, **more):
    return {"type": base, "logicalType": name, **more}


def simple(rng):
    """Returns a schema without others in it, and a function that makes its values."""
    name = f"n{next(NUMBERS)}"

    def whole(bits):
        return rng.choice([0, -(2**bits), 2**bits - 1, rng.randrange(-(2**bits), 2**bits)])

    return rng.choice(
        [
            ("boolean", lambda: rng.random() < 0.5),
            ("int", lambda: whole(31)),
            ("long", lambda: whole(63)),
            ("float", lambda: rng.choice([math.nan, whole(10) / 4])),
            ("double", lambda: rng.choice([math.nan, math.inf, -math.inf, 5e-324, 1e308, rng.uniform(-9, 9)])),
            ("string", lambda: rng.choice(["", "NaN", "12", 'a"\\\n\0', "é😀"])),
            ("bytes", lambda: rng.randbytes(rng.randrange(4))),
            ({"type": "fixed", "name": name, "size": 3}, lambda: rng.randbytes(3)),
            ({"type": "enum", "name": name, "symbols": ["A", "INF"]}, lambda: rng.choice(["A", "INF"])),
            (logical("bytes", "decimal", precision=12, scale=3), lambda: Decimal(whole(31)).scaleb(-3)),
            (logical("int", "date"), lambda: rng.choice([date.min, date.max, date(2026, 1, 1) + timedelta(whole(9))])),
            (logical("long", "timestamp-millis"), lambda: rng.choice(TIMES).replace(tzinfo=UTC)),
            (logical("long", "timestamp-micros"), lambda: rng.choice(TIMES).replace(tzinfo=UTC)),
        ]
    )


def record(rng, depth):
    fields = {f"f{next(NUMBERS)}": anything(rng, depth + 1) for _ in range(rng.randrange(1, 6))}
    listed = [{"name": name, "type": schema} for name, (schema, _) in fields.items()]
    schema = {"type": "record", "name": f"n{next(NUMBERS)}", "fields": listed}
    return schema, lambda: {name: make() for name, (_, make) in fields.items()}


def anything(rng, depth):
    schema, make = record(rng, depth) if depth < 3 and rng.random() < 0.3 else simple(rng)
    return rng.choice(
        [
            (schema, make),
            (schema, make),
            (rng.sample(["null", schema], 2), lambda: rng.choice([None, make()])),
            ({"type": "array", "items": schema}, lambda: [make() for _ in range(rng.randrange(3))]),
            ({"type": "map", "values": schema}, lambda: {key: make() for key in "zé"[: rng.randrange(3)]}),
        ]
    )


def same(expected, got):
    match expected:
        case dict():
            return expected.keys() == got.keys() and all(same(expected[key], got[key]) for key in got)
        case list():
            return all(same(*pair) for pair in zip(expected, got, strict=True))
        case float() | Decimal():
            return repr(float(expected)) == repr(float(got))
        case date():
            return expected == (type(expected).fromisoformat(got) if isinstance(got, str) else got)
        case bytes():
            return b64encode(expected).decode() == got
    return expected == got and type(expected) is type(got)


def take_cells(row, prefix, members):
    for name, value in members.items():
        if prefix + name not in row:
            assert value is None or isinstance(value, dict), f"{prefix}{name} has no column"
            take_cells(row, f"{prefix}{name}.", value or {})
            continue
        cell = row.pop(prefix + name)
        assert same(value, json.loads(cell) if isinstance(value, dict | list) else cell), prefix + name
        assert not isinstance(value, float | datetime) or type(cell) is type(value), prefix + name


@pytest.mark.parametrize("seed", range(30))
def test_a_table_agrees_with_fastavro(tmp_path, seed):
    rng, topic = random.Random(seed), f"generated-{seed}"
    variants = [record(rng, 0) for _ in range(1 + seed % 3)]
    schema = [one for one, _ in variants] if len(variants) > 1 else variants[0][0]
    encoded = []
    for one, make in rng.choices(variants, k=30):
        out = io.BytesIO()
        fastavro.schemaless_writer(out, schema, (one["name"], make()) if len(variants) > 1 else make())
        encoded.append(out.getvalue())
    write(f"{topic}-schemas", [("k", json.dumps({"subject": "v", "version": 1, "id": 1, "schema": json.dumps(schema)}))])
    write(topic, [("k", (1).to_bytes(5) + data) for data in encoded])
    tidemark("export", topic, "--schemas-topic", f"{topic}-schemas", "--strict", "-o", tmp_path / "t.parquet")
    rows = polars.read_parquet(tmp_path / "t.parquet").drop("_topic", "_partition", "_offset", "_timestamp", "_key")
    for data, row in zip(encoded, rows.to_dicts(), strict=True):
        take_cells(row, "", fastavro.schemaless_reader(io.BytesIO(data), schema))
        assert set(row.values()) == {None}
