"""Prints what DuckDB finds in the export at a URL. The AWS_… variables name the server and the keys."""

import json
import os
import pathlib
import sys

import duckdb
import duckdb_extension_httpfs

connection = duckdb.connect(config={"autoinstall_known_extensions": False})
extension = next(pathlib.Path(duckdb_extension_httpfs.__path__[0]).rglob("httpfs.duckdb_extension"))
connection.load_extension(str(extension))
connection.execute(
    "create secret (type s3, key_id ?, secret ?, endpoint ?, url_style 'path', use_ssl false)",
    [
        os.environ["AWS_ACCESS_KEY_ID"],
        os.environ["AWS_SECRET_ACCESS_KEY"],
        os.environ["AWS_ENDPOINT_URL"].removeprefix("http://"),
    ],
)
query = """
    select count(*), count(distinct (_topic, _partition, _offset)), sum(n)::bigint, count(rh)
    from read_parquet(?, union_by_name = true)
"""
print(json.dumps(connection.execute(query, [f"{sys.argv[1]}/*/*/*.parquet"]).fetchone()))
