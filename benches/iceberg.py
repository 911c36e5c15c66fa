#!/usr/bin/env python3
"""Measures an Iceberg table of 1,000 sites: the files of a day, the delay of a row, and the broker's memory.

    pip install confluent-kafka pyarrow pyiceberg
    python3 benches/iceberg.py target/dist/tidemark

The floor for the size is one Parquet file that pyarrow writes from the same rows, and that for the memory is the same broker
without a table. pyiceberg checks that the table has each record once.
"""

import argparse
import contextlib
import json
import random
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pyarrow.parquet
from confluent_kafka import Producer
from pyiceberg.table import StaticTable

DAY_MS = 86_400_000
FILES_GOAL = 30
INTERVALS_GOAL = 2
MEMORY_GOAL_MB = 128
PLACE = ["_topic", "_kafka_partition", "_offset"]


class Core:
    def __init__(self, program: str, folder: Path, sites: int, settings: list[str]) -> None:
        self.program = program
        self.settings = [f"--set={setting}" for setting in settings]
        self.folder = folder
        self.topics = [f"site-{site}.sensors" for site in range(sites)]
        self.written = 0
        self.random = random.Random(1)
        self.start()
        self.run("topic", "create", *self.topics, "--config=tidemark.payload.time=value.at")

    def start(self) -> None:
        options = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", f"{self.folder}/data", "--json"]
        options += self.settings
        self.process = subprocess.Popen([self.program, "server", *options, "--log", "warn"], stdout=subprocess.PIPE)
        assert self.process.stdout
        banner = json.loads(self.process.stdout.readline())
        self.kafka = banner["kafka"]
        self.http = banner["http"]
        settings = {"enable.idempotence": True, "linger.ms": 50, "log_level": 0}
        self.producer = Producer({"bootstrap.servers": self.kafka, **settings})

    def stop(self) -> None:
        del self.producer
        self.process.terminate()
        self.process.wait()

    def run(self, *arguments: str) -> str:
        done = subprocess.run([self.program, *arguments, "--bootstrap", self.kafka], capture_output=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout.decode()

    def write(self, times: range, topics: list[str]) -> None:
        """Each of these sites sends a reading for each time."""
        for topic in topics:
            for at in times:
                value = f'{{"at":{at},"t":{self.random.gauss(21, 3):.2f},"rh":{self.random.randrange(100)},"state":"ok"}}'
                self.producer.produce(topic, value, f"oven-{at % 7}")
            self.written += len(times)
            while len(self.producer) > 50_000:
                self.producer.poll(0.01)
        assert self.producer.flush(120) == 0

    def create(self, name: str, seconds: int) -> Path:
        self.run("table", "create", name, "--from=*.sensors", f"--to=file://{self.folder}/{name}", f"--every={seconds}s")
        return self.folder / name

    def summary(self, name: str) -> dict[str, Any]:
        """Returns what a reader of the catalogue sees now."""
        with urlopen(f"http://{self.http}/iceberg/v1/namespaces/default/tables/{name}") as response:
            snapshots = json.load(response)["metadata"]["snapshots"]
        return dict(snapshots[-1]["summary"]) if snapshots else {"total-records": "0"}

    def await_rows(self, name: str) -> None:
        wait_until(lambda: int(self.summary(name)["total-records"]) >= self.written)

    def await_merges(self, name: str, seconds: int) -> int:
        """Returns the number of files, once that has not changed for longer than a finished day must be quiet."""
        before = None
        while (files := int(self.summary(name)["total-data-files"])) != before:
            before = files
            time.sleep(15 * seconds)
        return files

    def memory_mb(self) -> float:
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith("RssAnon")) * 1024 / 1e6


def wait_until(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 3600
    while not holds():
        assert time.monotonic() < deadline, "the table does not catch up"
        time.sleep(0.1)


@contextlib.contextmanager
def sampling(core: Core) -> Iterator[list[float]]:
    samples = [core.memory_mb()]
    has_ended = threading.Event()

    def sample() -> None:
        while not has_ended.wait(0.01):
            samples.append(core.memory_mb())

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield samples
    finally:
        has_ended.set()
        sampler.join()


def print_memory(samples: list[float]) -> None:
    peak = max(samples)
    print(f"  RssAnon at most {peak:.0f} MB, {peak / MEMORY_GOAL_MB:.2f} × the goal; {samples[0]:.0f} MB without the table")


def check(core: Core, location: Path, columns: list[str]) -> Any:
    rows = StaticTable.from_metadata(f"file://{location}").scan(selected_fields=tuple(columns)).to_arrow()
    assert rows.num_rows == rows.group_by(PLACE).aggregate([]).num_rows == core.written
    return rows


def measure_day(core: Core, rounds: int, readings: int) -> None:
    """Yesterday passes in as many commits as a day has with the default interval."""
    begun_ms = (int(time.time() * 1000) // DAY_MS - 1) * DAY_MS
    step_ms = DAY_MS // rounds
    most = 0
    with sampling(core) as samples:
        location = core.create("day", 1)
        for at in range(begun_ms, begun_ms + rounds * step_ms, step_ms):
            core.write(range(at, at + step_ms, step_ms // readings)[:readings], core.topics)
            core.await_rows("day")
            most = max(most, int(core.summary("day")["total-data-files"]))
        files = core.await_merges("day", 1)
    floor = core.folder / "floor.parquet"
    pyarrow.parquet.write_table(check(core, location, ["*"]), floor, compression="zstd")
    size = int(core.summary("day")["total-files-size"])
    print(f"a day of {core.written:,} rows in {rounds} rounds: at most {most} files while it grows")
    print(f"  finished: {files} files, {files / FILES_GOAL:.2f} × the goal of {FILES_GOAL}")
    print(f"  {size / 1e6:.1f} MB, {size / floor.stat().st_size:.2f} × one file from pyarrow")
    versions = int((location / "metadata/version-hint.text").read_text())
    # Each version writes its state, its metadata and the hint. No other object has expired yet.
    puts = 3 * versions + sum(len(list((location / folder).iterdir())) for folder in ["data", "manifests"])
    print(f"  {versions} versions and {puts} PUTs, {puts / versions:.1f} for each")
    print_memory(samples)
    core.run("table", "delete", "day")


def measure_delay(core: Core, seconds: int, rounds: int) -> None:
    core.create("day", seconds)
    delays = []
    for _ in range(rounds):
        time.sleep(core.random.uniform(0, seconds / 2))
        now_ms = int(time.time() * 1000)
        core.write(range(now_ms, now_ms + 10), core.topics)
        acknowledged = time.monotonic()
        core.await_rows("day")
        delays.append((time.monotonic() - acknowledged) / seconds)
    print(f"from the acknowledgement to the catalogue, with --every {seconds}s and {rounds} rounds:")
    print(f"  median {statistics.median(delays):.2f} and at most {max(delays):.2f} intervals, against a goal of {INTERVALS_GOAL}")


def measure_history(core: Core, days: range, readings: int) -> None:
    """Adds these days before today to the history, and lets a new process write a new table of all of it."""
    today_ms = int(time.time() * 1000) // DAY_MS * DAY_MS
    core.write(range(today_ms - days.stop * DAY_MS, today_ms - days.start * DAY_MS, DAY_MS // readings), core.topics)
    core.stop()
    core.start()
    time.sleep(3)
    name = f"history-{days.stop}"
    with sampling(core) as samples:
        begun = time.monotonic()
        location = core.create(name, 1)
        core.await_rows(name)
        seconds = time.monotonic() - begun
        files = core.await_merges(name, 1)
    check(core, location, PLACE)
    core.run("table", "delete", name)
    print(f"a history of {days.stop} days and {core.written:,} rows: {core.written / seconds:,.0f} rows/s, {files} files")
    print_memory(samples)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--sites", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=288, help="the commits of the day")
    parser.add_argument("--days", type=int, default=3, help="the days of the short history")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the broker")
    parser.add_argument("--only", choices=["day", "history"])
    options = parser.parse_args()
    for part in ["day", "history"] if options.only is None else [options.only]:
        with tempfile.TemporaryDirectory() as folder:
            core = Core(options.program, Path(folder), options.sites, options.set)
            try:
                if part == "day":
                    measure_day(core, options.rounds, readings=30)
                    measure_delay(core, seconds=5, rounds=12)
                else:
                    measure_history(core, range(options.days), readings=720)
                    measure_history(core, range(options.days, 10 * options.days), readings=720)
            finally:
                core.stop()


if __name__ == "__main__":
    main()
