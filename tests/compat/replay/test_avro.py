"""What fastavro has written comes out with its values and its types."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import fastavro
import polars
from program import tidemark, write

PLACE = {"type": "record", "name": "plant.Place", "fields": [{"name": "hall", "type": "string"}]}
AT = datetime(2026, 11, 1, 10, 0, 0, 123456, UTC)
ID = UUID(int=7)
# Each field has its Avro type, the value that is written, and the cell of a table.
FIELDS = {
    "count": ("long", 2**62 + 1, 2**62 + 1),
    "t": ("float", 0.1, 0.1),
    "spare": (["null", "double"], None, None),
    "on": ("boolean", True, True),
    "state": ({"type": "enum", "name": "State", "symbols": ["A", "B"]}, "B", "B"),
    "blob": ("bytes", b"\xff\x00", "/wA="),
    "list": ({"type": "array", "items": "int"}, [1, 2], "[1,2]"),
    "tags": ({"type": "map", "values": "string"}, {"b": "2", "a": "1"}, '{"a":"1","b":"2"}'),
    "price": ({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, Decimal("-12.30"), -12.3),
    "at": ({"type": "long", "logicalType": "timestamp-micros"}, AT, AT),
    "day": ({"type": "int", "logicalType": "date"}, date(2026, 11, 1), "2026-11-01"),
    "id": ({"type": "string", "logicalType": "uuid"}, ID, str(ID)),
}


def test_every_type_and_a_referenced_schema_are_decoded(tmp_path):
    def schema(place):
        fields = [{"name": name, "type": field[0]} for name, field in FIELDS.items()]
        return {"type": "record", "name": "Reading", "fields": [*fields, {"name": "loc", "type": place}]}

    def encoded(schema_id, schema, value):
        out = io.BytesIO()
        fastavro.schemaless_writer(out, schema, value)
        return schema_id.to_bytes(5) + out.getvalue()

    references = [{"name": "plant.Place", "subject": "place", "version": 1}]
    entries = [
        {"subject": "place", "version": 1, "id": 1, "schema": json.dumps(PLACE)},
        {"subject": "v", "version": 1, "id": 2, "schema": json.dumps(schema("plant.Place")), "references": references},
        {"subject": "k", "version": 1, "id": 3, "schema": '"string"'},
    ]
    write("_schemas", [("key", json.dumps(entry)) for entry in entries])
    value = {name: field[1] for name, field in FIELDS.items()} | {"loc": {"hall": "h1"}}
    write("avro", [(encoded(3, "string", "oven-1"), encoded(2, schema(PLACE), value))])
    tidemark("export", "avro", "--schemas-topic", "_schemas", "--strict", "-o", tmp_path / "avro.parquet")
    table = polars.read_parquet(tmp_path / "avro.parquet").drop("_topic", "_partition", "_offset", "_timestamp")
    cells = {name: field[2] for name, field in FIELDS.items()}
    assert table.to_dicts() == [{"_key": "oven-1", **cells, "loc.hall": "h1", "_raw": None}]
    assert (table["spare"].dtype, table["count"].dtype) == (polars.Float64, polars.Int64)
