"""pandas, polars and DuckDB read the same rows as a Kafka consumer."""

import io
import json
import os
import pathlib
import random
import subprocess
import sys
import time
from datetime import datetime
from urllib.request import urlopen

import duckdb
import duckdb_extension_httpfs
import pandas
import polars
import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)
from program import BOOTSTRAP, STREAMS, tidemark, write

NOTES = ["plain", 'a "quote", a comma', "two\nlines", "größe ☃", " padded ", "x;y\tz"]
COLUMNS = ["_partition", "_offset", "_timestamp", "_key", "n", "t", "loc.hall", "note", "on"]
DAY_MS = 86_400_000
START_MS = 1_767_225_600_000


def fill(topic, bootstrap, is_compacted):
    """Writes transactions in every codec, of which some abort, with timestamps in any order."""
    settings = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01"] if is_compacted else []
    options = [word for setting in [*settings, "retention.ms=-1"] for word in ("-c", setting)]
    tidemark("topic", "create", topic, "-p", 2, *options, bootstrap=bootstrap)
    chance, n = random.Random(1), 0
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic, "compression.type": codec})
        producer.init_transactions(60)
        for commits in [True, False, True]:
            producer.begin_transaction()
            for _ in range(200):
                n += 1
                reading = {"n": n, "t": chance.choice([21, chance.uniform(-50, 50)]), "on": n % 2 == 0}
                reading |= {"loc": {"hall": f"h{n % 3}"}, "note": chance.choice(NOTES)} if n % 7 else {}
                value = None if n % 50 == 0 else json.dumps(reading, ensure_ascii=n % 2 == 0)
                producer.produce(topic, value, f"k{n % 333}", timestamp=START_MS + chance.randrange(10 * DAY_MS))
            producer.flush(60)
            producer.commit_transaction(60) if commits else producer.abort_transaction(60)
            time.sleep(0.11 if is_compacted else 0)


def consume(topic, bootstrap=BOOTSTRAP):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(2)])
    rows, ends = [], set()
    while len(ends) < 2:
        message = consumer.poll(60)
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF
            ends.add(message.partition())
            continue
        value = json.loads(message.value() or "{}")
        fields = [value.get("n"), value.get("t"), value.get("loc", {}).get("hall"), value.get("note"), value.get("on")]
        rows.append([message.partition(), message.offset(), message.timestamp()[1], message.key().decode(), *fields])
    consumer.close()
    return sorted(rows)


def plain(rows):
    """Returns the objects of any reader as `consume` does."""

    def cell(name, value):
        if name == "_timestamp":
            return round((datetime.fromisoformat(value) if isinstance(value, str) else value).timestamp() * 1000)
        return None if pandas.isna(value) else value

    assert all(pandas.isna(row["_raw"]) for row in rows)
    return sorted([cell(name, row[name]) for name in COLUMNS] for row in rows)


def with_duckdb(source):
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    extension = next(pathlib.Path(duckdb_extension_httpfs.__path__[0]).rglob("httpfs.duckdb_extension"))
    connection.load_extension(str(extension))
    return connection.sql(f"from {source}").to_arrow_table().to_pylist()


def download(url):
    return io.BytesIO(urlopen(url).read())


READERS = {
    "pandas.parquet": lambda url: pandas.read_parquet(url).to_dict("records"),
    "pandas.csv": lambda url: pandas.read_csv(url).to_dict("records"),
    "pandas.ndjson": lambda url: pandas.read_json(url, lines=True, precise_float=True).to_dict("records"),
    "polars.parquet": lambda url: polars.read_parquet(download(url)).to_dicts(),
    "polars.csv": lambda url: polars.read_csv(download(url)).to_dicts(),
    "polars.ndjson": lambda url: polars.read_ndjson(download(url)).to_dicts(),
    "duckdb.parquet": lambda url: with_duckdb(f"'{url}'"),
    "duckdb.csv": lambda url: with_duckdb(f"'{url}'"),
    "duckdb.ndjson": lambda url: with_duckdb(f"read_json('{url}', timestampformat='%Y-%m-%dT%H:%M:%S.%g%z')"),
}


@pytest.fixture(scope="module", params=["whole", "compacted"])
def topic(request):
    """The name of a topic, and its rows once compaction has come to rest."""
    name = request.param
    fill(name, BOOTSTRAP, name == "compacted")
    rows, deadline = consume(name), time.monotonic() + 60
    while name == "compacted" and len(rows) > 700:
        assert time.monotonic() < deadline
        rows = consume(name)
    admin, resource = AdminClient({"bootstrap.servers": BOOTSTRAP}), ConfigResource("topic", name)
    resource.add_incremental_config(ConfigEntry("cleanup.policy", "delete", incremental_operation=AlterConfigOpType.SET))
    admin.incremental_alter_configs([resource])[resource].result()
    time.sleep(1)
    rows = consume(name)
    assert 300 < len(rows) <= 2000
    return name, rows


@pytest.mark.parametrize("reader", READERS)
def test_a_download_has_the_rows_of_a_consumer(topic, reader):
    name, rows = topic
    url = f"{STREAMS}/{name}/records.{reader.split('.')[1]}"
    assert plain(READERS[reader](url)) == rows
    within = [row for row in rows if START_MS + DAY_MS <= row[2] < START_MS + 3 * DAY_MS and (row[5] or 0) > 5]
    assert plain(READERS[reader](f"{url}?from=2026-01-02&to=2026-01-04&where=value.t>5")) == within


def test_latest_values_are_those_that_a_consumer_ends_with(topic):
    name, rows = topic
    latest = [row for row in {row[3]: row for row in rows}.values() if row[4] is not None]
    assert plain(READERS["pandas.parquet"](f"{STREAMS}/{name}/records.parquet?latest=true")) == sorted(latest)


def test_each_reader_takes_the_directory_of_an_incremental_export(topic, tmp_path):
    name, rows = topic
    tidemark("export", name, "-o", tmp_path)
    assert plain(pandas.read_parquet(tmp_path).to_dict("records")) == rows
    assert plain(polars.read_parquet(f"{tmp_path}/*/*/*.parquet").to_dicts()) == rows
    assert plain(with_duckdb(f"read_parquet('{tmp_path}/*/*/*.parquet', union_by_name = true)")) == rows


def test_export_works_against_apache_kafka(tmp_path):
    kafka = os.environ["APACHE_KAFKA"]
    fill("foreign", kafka, is_compacted=False)
    rows = consume("foreign", kafka)
    for output in [tmp_path / "all.parquet", f"{tmp_path}/lake/", f"{tmp_path}/lake/"]:
        tidemark("export", "for*", "-o", output, bootstrap=kafka)
        assert plain(pandas.read_parquet(output).to_dict("records")) == rows
    tidemark("export", "foreign", "--latest", "--to", "2026-01-04", "-o", tmp_path / "latest.parquet", bootstrap=kafka)
    latest = {row[3]: row for row in rows if row[2] < START_MS + 3 * DAY_MS}.values()
    expected = sorted(row for row in latest if row[4] is not None)
    assert plain(pandas.read_parquet(tmp_path / "latest.parquet").to_dict("records")) == expected


@pytest.fixture(scope="module")
def late_misfit():
    values = [json.dumps({"t": n, "pad": f"{n:x>300}"}) for n in range(40_000)]
    write("late", [(None, value) for value in [*values, '{"t":"broken"}', values[0]]])


@pytest.mark.parametrize("reader", READERS)
def test_a_download_that_is_cut_is_an_error_in_the_reader(late_misfit, reader):
    url = f"{STREAMS}/late/records.{reader.split('.')[1]}?sample=1&strict=true"
    with urlopen(url) as response:
        assert response.status == 200
    with pytest.raises(Exception, match="(?i)incomplete|partial file|outstanding read|failure when receiving"):
        READERS[reader](url)


def test_the_example_draws_its_plot(tmp_path):
    examples = pathlib.Path(__file__).parents[3] / "examples"
    tidemark("produce", "readings", "--file", examples / "sensors.ndjson")
    command = [sys.executable, examples / "plot.py", "--http", os.environ["TIDEMARK_HTTP"]]
    printed = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    readings = sum('"t":' in line for line in (examples / "sensors.ndjson").read_text().splitlines())
    assert printed == f"readings.png shows {readings} readings of 20 sensors\n"
    assert (tmp_path / "readings.png").read_bytes().startswith(b"\x89PNG")
