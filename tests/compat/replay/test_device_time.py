"""Readings with late, repeated and wrong times give DuckDB's answers in several zones, with and without indexes."""

import json
import os
import random
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode
from urllib.request import urlretrieve
from zoneinfo import ZoneInfo

import duckdb
import pyarrow
import pytest
from confluent_kafka import Producer
from program import BOOTSTRAP, STREAMS, tidemark

SEED = int(os.environ.get("REPLAY_SEED", "0"))
BEGUN_MS = 1_756_684_800_000
DAY_MS = 86_400_000
DAYS = 430
COUNT = 30_000
KEYS = 12
# The clocks of Lord Howe move by half an hour, and those of Santiago and Havana at midnight.
ZONES = ["UTC", "Europe/Berlin", "America/Santiago", "America/Havana", "Australia/Lord_Howe", "Asia/Kathmandu"]
WINDOWS = {"1d": "day", "7d": "week", "1mo": "month", "3mo": "quarter", "1y": "year"}
NAMED = ["tidemark.payload=json", "tidemark.payload.time=value.at"]
# A volatile topic has no indexes.
TOPICS = {
    "by-payload": NAMED,
    "by-payload-plain": [*NAMED, "tidemark.storage=volatile"],
    "by-timestamp": [],
    "by-timestamp-plain": ["tidemark.storage=volatile"],
}
AGGREGATES = {
    "COUNT(value.t)": "count(t)",
    "SUM(value.t)": "sum(t)",
    "MIN(value.t)": "min(t)",
    "MAX(value.t)": "max(t)",
    "FIRST(value.n)": "arg_min(n, (ms, n))",
    "LAST(value.n)": "arg_max(n, (ms, n))",
    "MEDIAN(value.t)": "median(t)",
    "PERCENTILE(value.t, 95)": "quantile_cont(t, 0.95)",
    "INCREASE(value.kwh)": "sum(rise)",
}


def written(ms, dice):
    """Devices write the same time in several ways."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)
    text = moment.astimezone(ZoneInfo(dice.choice(ZONES))).isoformat()
    return dice.choice([ms, ms, ms * 1000, text]) if ms > BEGUN_MS // 2 else moment.isoformat()


def readings(dice):
    """Returns them in the order of their arrival."""
    counters, found = [0] * KEYS, []
    for n in range(COUNT):
        meter, luck = dice.randrange(KEYS), dice.random()
        ms = arrival = BEGUN_MS + n * DAYS * DAY_MS // COUNT
        counters[meter] = dice.randrange(9) + (0 if dice.random() < 0.002 else counters[meter])
        one = {"key": f"m{meter}", "part": meter % 2, "ms": ms, "t": dice.randrange(-300, 600) / 10, "kwh": counters[meter]}
        if luck < 0.03:
            arrival += dice.randrange(dice.choice([1, 3, 90]) * DAY_MS)
        elif luck < 0.05:
            found.append((arrival + dice.randrange(DAY_MS), one | {"t": dice.choice([one["t"], None])}))
        elif luck < 0.052:
            # The last meter's clock is sometimes decades ahead, so the others have usual latest values.
            wrong = 4_000_000_000_000 + n if meter == KEYS - 1 else dice.choice([n + 1, 946_684_800_000 + n])
            one |= {"ms": wrong, "kwh": None}
        found.append((arrival, one))
    return [one | {"n": n} for n, (_, one) in enumerate(sorted(found, key=lambda pair: pair[0]))]


@pytest.fixture(scope="module")
def database():
    dice = random.Random(SEED)
    rows = readings(dice)
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True, "compression.type": "none"})
    values = [
        json.dumps({"at": written(row["ms"], dice), "pad": "." * 40} | {name: row[name] for name in ("n", "t", "kwh")})
        for row in rows
    ]
    for topic, settings in TOPICS.items():
        usual = ["retention.ms=-1", f"message.timestamp.after.max.ms={2**62}", f"segment.bytes={1 << 20}"]
        tidemark("topic", "create", topic, "-p", 2, *(f"--config={one}" for one in usual + settings))
        for row, value in zip(rows, values, strict=True):
            stamp = 0 if "payload" in topic else row["ms"]
            producer.produce(topic, value, row["key"], partition=row["part"], timestamp=stamp)
            if row["n"] % 200 == 0:
                producer.flush()
    assert producer.flush(60) == 0
    database = duckdb.connect().register("sent", pyarrow.Table.from_pylist(rows))
    before = "lag(kwh IGNORE NULLS) OVER (PARTITION BY key ORDER BY ms, kwh)"
    rise = f"kwh - CASE WHEN kwh < {before} THEN 0 ELSE {before} END"
    return database.execute(f"CREATE TABLE readings AS SELECT *, {rise} AS rise FROM sent")


def answers(database, options, columns, folder, topics=TOPICS):
    """Asks each topic with a command and with a download. The first question builds the indexes."""
    file = folder / "rows.parquet"
    for topic in topics:
        tidemark("export", topic, "-o", file, *(f"--{name}={text}" if text else f"--{name}" for name, text in options.items()))
        yield topic, database.sql(f"SELECT {columns} FROM '{file}' ORDER BY ALL").fetchall()
        query = urlencode({name.replace("-", "_"): text or "true" for name, text in options.items()})
        urlretrieve(f"{STREAMS}/{topic}/records.parquet?{query}", file)
        yield topic, database.sql(f"SELECT {columns} FROM '{file}' ORDER BY ALL").fetchall()


def local_range(dice, days_max):
    """Returns the options for a range of local days, and the same as a condition."""
    zone, start = dice.choice(ZONES), datetime(2025, 9, 1, tzinfo=UTC) + timedelta(days=dice.randrange(DAYS))
    dates = [start.date(), (start + timedelta(days=dice.randint(1, days_max))).date()]
    day = f"timezone('{zone}', to_timestamp(ms // 1000))::DATE"
    return {"time-zone": zone, "from": dates[0], "to": dates[1]}, f"{day} >= '{dates[0]}' AND {day} < '{dates[1]}'"


@pytest.mark.parametrize("seed", range(SEED, SEED + 24))
def test_a_summary_of_local_days_and_months(database, seed, tmp_path):
    dice = random.Random(seed)
    options, condition = local_range(dice, 200)
    zone, window = options["time-zone"], dice.choice(list(WINDOWS))
    if seed % 4 == 0:
        options, condition = {"time-zone": zone}, "true"
    chosen = dice.sample(list(AGGREGATES), 5)
    select = ", ".join(f"{one} AS c{place}" for place, one in enumerate(chosen))
    options |= {"window": window, "group-by": "key", "select": select}
    start = f"date_trunc('{WINDOWS[window]}', timezone('{zone}', to_timestamp(ms // 1000)))::DATE"
    columns = ", ".join(AGGREGATES[one] for one in chosen)
    expected = database.sql(f"SELECT {start}, key, {columns} FROM readings WHERE {condition} GROUP BY ALL ORDER BY ALL")
    expected = expected.fetchall()
    own = f"timezone('{zone}', window_start)::DATE, key, c0, c1, c2, c3, c4"
    for topic, found in answers(database, options, own, tmp_path):
        assert [row[:2] for row in found] == [row[:2] for row in expected], (topic, options)
        assert [row[2:] for row in found] == [pytest.approx(row[2:], abs=1e-6) for row in expected], (topic, options)


@pytest.mark.parametrize("seed", range(SEED, SEED + 12))
def test_the_records_of_a_range(database, seed, tmp_path):
    dice = random.Random(seed)
    options, condition = local_range(dice, 3)
    if seed % 3 == 0:
        options["where"] = f"key = 'm3' AND time >= '{options.pop('from')}' AND time < '{options.pop('to')}'"
        condition += " AND key = 'm3'"
    expected = database.sql(f"SELECT n FROM readings WHERE {condition} ORDER BY n").fetchall()
    for topic, found in answers(database, options | {"select": "value.n"}, "n", tmp_path):
        assert found == expected, (topic, options)


@pytest.mark.parametrize("seed", range(SEED, SEED + 6))
def test_the_latest_values(database, seed, tmp_path):
    options, condition = local_range(random.Random(seed), 200) if seed % 2 else ({}, "true")
    for order, topics in [("(ms, n)", list(TOPICS)[:2]), ("n", list(TOPICS)[2:])]:
        expected = database.sql(f"SELECT key, arg_max(n, {order}) FROM readings WHERE {condition} GROUP BY key ORDER BY key")
        expected = expected.fetchall()
        for topic, found in answers(database, options | {"latest": "", "select": "key, value.n"}, "key, n", tmp_path, topics):
            assert found == expected, (topic, options)
