"""Every reader finds each value in its column or in `_raw`, and its filters lose no row."""

import base64
import json
import math

import pytest
from confluent_kafka import Producer
from pyiceberg.exceptions import NoSuchTableError
from readers import READERS, catalogue, duckdb_attached, spark_by_catalogue

ODD = {"loc": {"hall": "ä"}, "loc_hall": 2, "_pos": 3, "_file": "f", "_partition": 4, "T": 5, "a b": [1], "on": True}
VALUES = [
    *(json.dumps({"t": number, "s": f"{number:03}"}).encode() for number in range(30)),
    json.dumps(ODD).encode(),
    b'{"t": "NaN", "s": "' + b"z" * 1000 + b'"}',
    b'{"t": "broken"}',
    b'{"t": -0.0, "big": 9007199254740993}',
    b'{"t": 1',
    b"\xff\x00",
    None,
]


@pytest.fixture
def filled(start, tmp_path):
    broker = start("broker")
    location = f"file://{tmp_path}/lake"
    broker.run("topic", "create", "sensors")
    return broker, location


def create(broker, location):
    broker.run("table", "create", "sensors", "--from", "sensors", "--to", location, "--every", "1s")


def test_a_table_without_rows_can_be_read(filled):
    create(*filled)
    for read in READERS:
        assert read(*filled, "true") == [], read.__name__
    assert catalogue(filled[0]).list_tables("default") == [("default", "sensors")]
    assert catalogue(filled[0]).table_exists("default.sensors")
    with pytest.raises(NoSuchTableError):
        catalogue(filled[0]).load_table("default.other")


def test_odd_values_keep_their_bytes_and_filters_find_them(filled):
    broker, location = filled
    producer = Producer({"bootstrap.servers": broker.kafka})
    for value in VALUES:
        producer.produce("sensors", value=value)
    assert producer.flush(60) == 0
    del producer
    create(broker, location)
    broker.await_rows(len(VALUES))
    # This file lacks most columns, and the first one lacks this column.
    broker.run("produce", "sensors", '{"late": 1, "t": "1.10"}')
    broker.await_rows(len(VALUES) + 1)

    for read in READERS:
        rows = sorted(read(broker, location, "true"), key=lambda row: row["_offset"])
        odd, long, broken, big, cut, binary, tombstone, late = rows[30:]
        names = ["loc_hall", "loc_hall_2", "_pos_2", "_file_2", "_partition_2", "T_2", "a_b", "on"]
        assert [odd[name] for name in names] == ["ä", 2, 3, "f", 4, 5, "[1]", True], read.__name__
        assert math.isnan(long["t"]) and long["s"] == "z" * 1000
        assert (broken["t"], broken["_raw"]) == (None, '{"t": "broken"}')
        assert big["big"] == 9007199254740993
        assert cut["_raw"] == '{"t": 1'
        assert base64.b64decode(json.loads(binary["_value"])["base64"]) == b"\xff\x00"
        assert tombstone["_value"] is None and tombstone["_raw"] is None
        assert late["late"] == 1 and late["_time"] == late["_timestamp"]
        assert (late["t"], late["_raw"]) == (1.1, '{"late": 1, "t": "1.10"}')
        counts = {
            "t >= 29 and t < 100": 1,
            "s > 'y'": 1,
            "s = '007'": 1,
            "loc_hall = 'ä'": 1,
            "late is null": len(VALUES),
            "late = 1": 1,
            "t is null": 5,
            "_offset >= 37": 1,
        }
        for condition, count in counts.items():
            assert len(read(broker, location, condition)) == count, (read.__name__, condition)

    assert catalogue(broker).load_table("default.sensors").inspect.entries().num_rows == 2
    if spark_by_catalogue in READERS:
        assert len(spark_by_catalogue(broker, location, "true", "sensors.files")) == 2


def test_duckdb_reads_the_version_at_the_start_of_its_transaction(filled):
    broker, location = filled
    broker.run("produce", "sensors", "1")
    create(broker, location)
    broker.await_rows(1)
    connection = duckdb_attached(broker)
    connection.execute("begin; select 1").fetchall()
    broker.run("produce", "sensors", "2")
    broker.await_rows(2)
    assert connection.sql("select count(*) from tidemark.default.sensors").fetchall() == [(1,)]
