"""Each reader returns the rows of the table `sensors` that match a condition, with times as microseconds."""

import functools
import importlib
import os
import pathlib
import tempfile
import uuid

import duckdb
from pyiceberg.catalog import load_catalog
from pyiceberg.table import StaticTable


def rows_of(arrow):
    times = [field.name for field in arrow.schema if str(field.type).startswith("timestamp[us")]
    for name in times:
        arrow = arrow.set_column(arrow.schema.get_field_index(name), name, arrow[name].cast("int64"))
    return arrow.to_pylist()


def catalogue(broker):
    return load_catalog("tidemark", type="rest", uri=f"http://{broker.http}/iceberg")


def pyiceberg_by_catalogue(broker, _location, condition):
    return rows_of(catalogue(broker).load_table("default.sensors").scan(condition).to_arrow())


def pyiceberg_by_location(_broker, location, condition):
    return rows_of(StaticTable.from_metadata(location).scan(condition).to_arrow())


def duckdb_connection():
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    for name in ["httpfs", "avro", "iceberg"]:
        folder = pathlib.Path(importlib.import_module(f"duckdb_extension_{name}").__path__[0])
        connection.load_extension(str(next(folder.rglob(f"{name}.duckdb_extension"))))
    return connection


def duckdb_attached(broker):
    connection = duckdb_connection()
    endpoint = f"http://{broker.http}/iceberg"
    connection.execute(f"attach '' as tidemark (type iceberg, endpoint '{endpoint}', authorization_type 'none')")
    return connection


def duckdb_by_catalogue(broker, _location, condition):
    query = f"select * from tidemark.default.sensors where {condition}"
    return rows_of(duckdb_attached(broker).sql(query).to_arrow_table())


def duckdb_by_location(_broker, location, condition):
    query = f"select * from iceberg_scan('{location}') where {condition}"
    return rows_of(duckdb_connection().sql(query).to_arrow_table())


@functools.cache
def spark():
    builder = importlib.import_module("pyspark.sql").SparkSession.builder.master("local[2]")
    settings = {
        "spark.jars": os.environ["ICEBERG_SPARK_JAR"],
        "spark.ui.enabled": "false",
        "spark.sql.session.timeZone": "UTC",
        "spark.sql.warehouse.dir": tempfile.gettempdir(),
    }
    return builder.config(map=settings).getOrCreate()


def spark_rows(frame):
    times = {name for name, kind in frame.dtypes if kind == "timestamp"}
    cells = [f"unix_micros(`{name}`) as `{name}`" if name in times else f"`{name}`" for name in frame.columns]
    return [row.asDict() for row in frame.selectExpr(*cells).collect()]


def spark_by_catalogue(broker, _location, condition, table="sensors"):
    # A session keeps each catalogue, with its tables.
    name = f"tidemark_{uuid.uuid4().hex}"
    spark().conf.set(f"spark.sql.catalog.{name}", "org.apache.iceberg.spark.SparkCatalog")
    spark().conf.set(f"spark.sql.catalog.{name}.type", "rest")
    spark().conf.set(f"spark.sql.catalog.{name}.uri", f"http://{broker.http}/iceberg")
    return spark_rows(spark().sql(f"select * from {name}.default.{table} where {condition}"))


def spark_by_location(_broker, location, condition):
    return spark_rows(spark().read.format("iceberg").load(location).where(condition))


READERS = [pyiceberg_by_catalogue, pyiceberg_by_location, duckdb_by_catalogue, duckdb_by_location]
if "ICEBERG_SPARK_JAR" in os.environ:
    READERS += [spark_by_catalogue, spark_by_location]
