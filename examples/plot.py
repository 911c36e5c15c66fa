#!/usr/bin/env python3
"""Loads the sensor readings of a topic into pandas with one request, and plots the temperature of each sensor.

    tidemark produce readings --file examples/sensors.ndjson
    pip install pandas pyarrow matplotlib
    python3 examples/plot.py
"""

import argparse
from urllib.parse import urlencode

import pandas


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--http", default="127.0.0.1:8080", help="the address of the HTTP bridge")
    parser.add_argument("--topic", default="readings")
    options = parser.parse_args()

    # A sensor that reports a fault has no temperature, and the broker leaves such records out.
    query = {"where": "value.t IS NOT NULL", "select": "CAST(value.at AS TIMESTAMP) AS time, value.sensor, value.t"}
    readings = pandas.read_parquet(f"http://{options.http}/v1/streams/{options.topic}/records.parquet?{urlencode(query)}")

    means = readings.pivot_table(index=pandas.Grouper(key="time", freq="10min"), columns="sensor", values="t")
    axes = means.plot(figsize=(10, 5), ylabel="°C", title="Mean temperature in 10 minutes", colormap="tab20")
    axes.legend(loc="center left", bbox_to_anchor=(1, 0.5), ncols=2)
    axes.figure.savefig(f"{options.topic}.png", bbox_inches="tight")
    print(f"{options.topic}.png shows {len(readings)} readings of {len(means.columns)} sensors")


if __name__ == "__main__":
    main()
