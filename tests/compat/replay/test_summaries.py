"""Generated summaries have the same rows as in DuckDB."""

import json
import random
from urllib.parse import urlencode
from urllib.request import urlretrieve

import duckdb
import pyarrow
import pytest
from confluent_kafka import Producer
from program import BOOTSTRAP, STREAMS, tidemark

BEGUN_MS = 1_700_000_000_000
WINDOWS = {"700ms": "700 ms", "1m": "1 min", "7m": "7 min", "1h": "1 hour", "1d": "1 day", "7d": "7 days"}
NUMBERS = ["value.t", "value.n", "value.n * 2 - value.t", "CASE WHEN value.t > 20 THEN value.n ELSE 0 END"]
GROUPS = ["key", "value.hall", "value.n % 3", "value.t > 0", "CASE value.hall WHEN 'a' THEN 'x' ELSE key END"]
CONDITIONS = ["true", "value.t > 10", "key <> 'k1' OR value.hall IS NULL", "value.n > 1000"]


@pytest.fixture(scope="module")
def database():
    dice, rows = random.Random(48), []
    tidemark("topic", "create", "summed", "-p", 3, "-c", "retention.ms=-1")
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    times = sorted({BEGUN_MS + dice.randrange(10 ** dice.choice([5, 7, 9])) for _ in range(1500)})
    for ms, sent in zip(dice.sample(times, len(times)), dice.sample(times, len(times)), strict=True):
        value = {"t": round(dice.uniform(-30, 60), 2), "n": dice.randint(-99, 99), "hall": dice.choice("abÄ")}
        value = {name: cell for name, cell in value.items() if dice.random() > 0.1} | {"sent": sent}
        key = dice.choice(["k1", "k2", "k3", None])
        producer.produce("summed", json.dumps(value), key, partition=dice.randrange(3), timestamp=ms)
        rows.append({"ms": ms, "key": key, "value": value})
    assert producer.flush(60) == 0
    return duckdb.connect().register("summed", pyarrow.Table.from_pylist(rows))


@pytest.mark.parametrize("seed", range(60))
def test_a_summary_agrees_with_duckdb(database, seed, tmp_path):
    dice = random.Random(seed)
    window, time = dice.choice(list(WINDOWS)), dice.choice(["ms", "value.sent"])
    groups = [f"{group} AS g{place}" for place, group in enumerate(dice.sample(GROUPS, dice.randrange(3)))]
    ours, theirs = ["COUNT(*) AS n"], ["COUNT(*)"]
    for name in dice.sample(["COUNT", "SUM", "AVG", "MIN", "MAX", "FIRST", "LAST"], 4):
        operand = dice.choice(NUMBERS if name in ("SUM", "AVG") else [*NUMBERS, "value.hall"])
        by_time = {"FIRST": "arg_min", "LAST": "arg_max"}.get(name)
        ours.append(f"{name}({operand}) AS c{len(ours)}")
        theirs.append(f"{by_time}({operand}, {time})" if by_time else f"{name}({operand})")
    options = {"window": window, "where": dice.choice(CONDITIONS), "select": ", ".join(ours)}
    options |= {"group_by": ", ".join(groups)} if groups else {}
    options |= {"time": f"CAST({time} AS TIMESTAMP)"} if time != "ms" else {}
    file = tmp_path / "rows.parquet"
    if seed % 2:
        urlretrieve(f"{STREAMS}/summed/records.parquet?{urlencode(options)}", file)
    else:
        tidemark(
            "export", "summed", "-o", file, *(f"--{name.replace('_', '-')}={text}" for name, text in options.items())
        )
    columns = ", ".join([f"epoch_ms(time_bucket(INTERVAL '{WINDOWS[window]}', epoch_ms({time})))", *groups, *theirs])
    expected = database.sql(
        f"SELECT {columns} FROM summed WHERE {options['where']} GROUP BY ALL ORDER BY ALL"
    ).fetchall()
    found = database.sql(
        f"SELECT * EXCLUDE (_raw) REPLACE (epoch_ms(window_start) AS window_start) FROM '{file}' ORDER BY ALL"
    ).fetchall()
    assert found == [pytest.approx(row, abs=1e-8) for row in expected], options
