"""What the libraries of devices have written comes out with its names and its values."""

import importlib
import json
import subprocess
import sys
import time
from datetime import UTC, datetime

import cbor2
import polars
import pysparkplug as sparkplug
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from program import BOOTSTRAP, tidemark, write

AT = datetime(2026, 11, 1, 10, tzinfo=UTC)
AT_MS = int(AT.timestamp() * 1000)
PLACE = 'syntax = "proto3"; package plant; message Place { string hall = 1; }'
READING = """syntax = "proto3";
import "google/protobuf/timestamp.proto";
import "place.proto";
message Other {}
message Reading {
  enum State { OFF = 0; ON = 1; }
  sint64 count = 1;
  float t = 2;
  optional double spare = 3;
  State state = 4;
  repeated int32 list = 5;
  map<string, string> tags = 6;
  google.protobuf.Timestamp at = 7;
  plant.Place loc = 8;
}
"""


def rows(*arguments):
    return [tuple(json.loads(line).values()) for line in tidemark("consume", *arguments).splitlines()]


def test_protobuf_is_read_with_a_file_or_with_a_registry(tmp_path, monkeypatch):
    (tmp_path / "place.proto").write_text(PLACE)
    (tmp_path / "reading.proto").write_text(READING, "utf-8-sig", newline="\r\n")
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", "place.proto", "reading.proto"]
    subprocess.run(protoc, cwd=tmp_path, check=True)
    monkeypatch.syspath_prepend(tmp_path)
    plain = {"count": -(2**62) - 1, "t": 0.1, "at": AT}
    reading = importlib.import_module("reading_pb2").Reading(**plain, list=[1, 2], tags={"a": "b"}, loc={"hall": "h"})
    references = [{"name": "place.proto", "subject": "place", "version": 1}]
    entries = [
        {"subject": "place", "id": 1, "schema": PLACE},
        {"subject": "v", "id": 2, "schema": READING, "references": references},
    ]
    write("protos", [("key", json.dumps(entry | {"version": 1, "schemaType": "PROTOBUF"})) for entry in entries])
    for topic, header, options in [
        ("bare", b"", ["--proto", tmp_path / "reading.proto", "--proto-message", "Reading"]),
        ("registered", b"\0\0\0\0\2\2\2", ["--schemas-topic", "protos"]),
    ]:
        write(topic, [(None, header + reading.SerializeToString())])
        tidemark("export", topic, *options, "--strict", "-o", tmp_path / f"{topic}.parquet")
        cells = {"spare": None, "state": "OFF", "list": "[1,2]", "tags": '{"a":"b"}', "loc.hall": "h"}
        assert polars.read_parquet(tmp_path / f"{topic}.parquet").drop("^_.*$").to_dicts() == [plain | cells]


def test_cbor_and_senml():
    write("cbor", [(None, cbor2.dumps({"t": 21.5, 7: b"\xff", "at": AT}, canonical=True, datetime_as_timestamp=True))])
    columns = "value.t, value['7'], CAST(value.at AS TIMESTAMP) = '2026-11-01 10:00'"
    assert rows("cbor", "--payload", "cbor", "--select", columns) == [(21.5, "/w==", True)]
    packs = [
        cbor2.dumps([{-2: "oven/", -3: AT_MS // 1000, 0: "t", 2: 20}, {0: "t", 6: 60, 2: 30}]),
        json.dumps([{"n": "oven/t", "t": AT_MS / 1000 + 1, "v": 21}]),
    ]
    write("senml", [(None, pack) for pack in packs])
    summary = ["--window=1m", "--time=UNNEST(value).t", "--group-by=UNNEST(value).n", "--select=AVG(UNNEST(value).v)"]
    assert rows("senml", "--payload", "senml", *summary) == [
        ("2026-11-01T10:00:00.000Z", "oven/t", 20.5),
        ("2026-11-01T10:01:00.000Z", "oven/t", 30),
    ]


def test_an_alias_of_sparkplug_has_the_name_and_the_type_from_the_last_birth():
    tidemark("topic", "create", "plc", "-p", 2)
    producer = Producer({"bootstrap.servers": BOOTSTRAP})

    def send(name, value):
        metric = sparkplug.Metric(AT_MS, name, sparkplug.DataType.INT16, value=value, alias=5)
        kind, partition = (sparkplug.NBirth, 1) if name else (sparkplug.NData, 0)
        payload = kind(AT_MS, 0, (metric,)).encode(include_dtypes=bool(name))
        producer.produce("plc", payload, f"spBv1.0/plant/{kind.__name__.upper()}/line", partition=partition)
        assert producer.flush(60) == 0
        time.sleep(0.01)

    for message in [("t", 0), (None, -7), ("speed", 0), (None, 8)]:
        send(*message)
    columns = "value.node, UNNEST(value.metrics).name, UNNEST(value.metrics).value"
    query = ["--payload", "sparkplug", "--where", "value.type = 'NDATA'", "--select", columns]
    assert rows("plc", "--partition", 0, *query) == [("line", "t", -7), ("line", "speed", 8)]
    tidemark("route", "add", "named", "--from", "plc", "--to", "named", "--start", "latest", *query)
    send(None, -9)
    assert rows("named", "--follow", "--from", "earliest", "-n", 1) == [("line", "speed", -9)]


def send_sparkplug(producer, topic, node, kind, metrics):
    payload = kind(AT_MS, 0, tuple(metrics)).encode(include_dtypes=kind is sparkplug.NBirth)
    producer.produce(topic, payload, f"spBv1.0/plant/{kind.__name__.upper()}/{node}")


def int16(name, alias, value):
    return sparkplug.Metric(AT_MS, name, sparkplug.DataType.INT16, value=value, alias=alias)


def test_an_incremental_export_remembers_a_birth_that_retention_has_deleted(tmp_path):
    tidemark("topic", "create", "born", "-c", "tidemark.payload=sparkplug")
    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    select = ["--select", "UNNEST(value.metrics).name, UNNEST(value.metrics).value"]
    send_sparkplug(producer, "born", "line", sparkplug.NBirth, [int16("temp", 5, 3)])
    assert producer.flush(60) == 0
    tidemark("export", "born", *select, "-o", f"{tmp_path}/")
    send_sparkplug(producer, "born", "line", sparkplug.NData, [int16(None, 5, -18)])
    assert producer.flush(60) == 0
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    for deleted in admin.delete_records([TopicPartition("born", 0, 1)]).values():
        deleted.result()
    tidemark("export", "born", *select, "-o", f"{tmp_path}/")
    table = polars.read_parquet(f"{tmp_path}/born*/**/*.parquet").sort("value")
    assert table.select("name", "value").rows() == [("temp", -18), ("temp", 3)]
    # Without the birth, the sign is unknown.
    assert rows("born", "--select", "value.metrics[0].value, value.metrics[0].bits") == [(None, 2**16 - 18)]


def test_all_nodes_of_a_large_plant_keep_their_births():
    tidemark("topic", "create", "plant", "-c", "tidemark.payload=sparkplug")
    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    for node in range(300):
        metrics = (int16(f"Line {node}/Station {alias}/Temperature", alias, 0) for alias in range(1, 501))
        send_sparkplug(producer, "plant", node, sparkplug.NBirth, metrics)
    for node in range(300):
        send_sparkplug(producer, "plant", node, sparkplug.NData, [int16(None, 500, -node)])
    assert producer.flush(60) == 0
    found = rows("plant", "--where", "value.type = 'NDATA'", "--select", "value.metrics[0].name, value.metrics[0].value")
    assert found == [(f"Line {node}/Station 500/Temperature", -node) for node in range(300)]


def test_a_member_of_a_template_is_selected_by_its_name():
    payload = sparkplug._protobuf.Payload(timestamp=AT_MS)
    motor = payload.metrics.add(name="Motor 1", datatype=19).template_value
    motor.metrics.add(name="rpm", datatype=2, int_value=2**32 - 18)
    motor.parameters.add(name="poles", type=1, int_value=4)
    write("templates", [("spBv1.0/plant/NBIRTH/line", payload.SerializeToString())])
    assert rows("templates", "--payload", "sparkplug", "--select", "METRIC('Motor 1/rpm')") == [(-18,)]
    assert rows("templates", "--payload", "sparkplug", "--select", "value.metrics[0].parameters.poles") == [(4,)]
