#!/usr/bin/env python3
"""Measures what questions about a topic cost, beside DuckDB on the same records as NDJSON.

    pip install duckdb confluent-kafka
    python3 benches/questions.py target/dist/tidemark

Tidemark's CPU time is that of the command and the broker together. DuckDB is already loaded, and has one thread, with which
it needs the least CPU time. Each answer is compared with DuckDB's.
"""

import argparse
import csv
import json
import math
import random
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from urllib.request import urlopen

import duckdb
from confluent_kafka import Producer

HOUR_MS = 3_600_000
YEAR_MS = 365 * 24 * HOUR_MS
BEGUN_MS = 1_735_689_600_000
CHUNK_MB = (4 << 20) / 1e6
KEYS = 200
RARE_KEY = "visitor"
NAMED_TIME = ["tidemark.payload=json", "tidemark.payload.time=value.at"]

type Reading = tuple[str, int, str]


class Broker:
    def __init__(self, program: str, folder: Path) -> None:
        self.program, self.folder = program, folder
        (folder / "store").mkdir()
        self.start()

    def start(self) -> None:
        options = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", f"{self.folder}/data", "--json"]
        options += ["--remote", f"file://{self.folder}/store", "--set", "log.retention.check.interval.ms=2000"]
        self.process = subprocess.Popen([self.program, "server", *options, "--log", "warn"], stdout=subprocess.PIPE)
        assert self.process.stdout
        banner = json.loads(self.process.stdout.readline())
        self.kafka, self.http = banner["kafka"], banner["http"]

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def run(self, *arguments: str) -> str:
        done = subprocess.run([self.program, *arguments, "--bootstrap", self.kafka], capture_output=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout.decode()

    def write(self, topic: str, settings: Sequence[str], readings: Sequence[Reading], is_stamped: bool) -> None:
        """Without `is_stamped`, the timestamps are the times of arrival."""
        self.run("topic", "create", topic, *(f"--config={one}" for one in ["retention.ms=-1", *settings]))
        producer = Producer({"bootstrap.servers": self.kafka, "enable.idempotence": True})
        for number, (key, ms, value) in enumerate(readings):
            producer.produce(topic, value, key, timestamp=ms if is_stamped else 0)
            if number % 500 == 499:
                producer.flush()
        assert producer.flush(60) == 0

    def cpu_s(self) -> float:
        """Returns the CPU time of the broker and of all commands so far."""
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        # This is what clock_getcpuclockid returns on Linux. The ticks in /proc are too coarse.
        return time.clock_gettime(~self.process.pid << 3 | 2) + commands.ru_utime + commands.ru_stime

    def export(self, *arguments: str) -> tuple[float, list[list[str]]]:
        """Returns the CPU time and the rows."""
        before = self.cpu_s()
        table = self.run("export", *arguments)
        return self.cpu_s() - before, [row[:-1] for row in csv.reader(table.splitlines()[1:])]

    def metric(self, name: str) -> float:
        with urlopen(f"http://{self.http}/metrics") as response:
            return sum(float(line.split()[-1]) for line in response if line.startswith(name.encode()))


def year_of(count: int, is_uneven: bool) -> Iterator[Reading]:
    """One reading in a thousand comes up to three hours late. Uneven ones have one to four decimals at random."""
    chance = random.Random(1)
    for n in range(count):
        key = RARE_KEY if n == count // 3 else f"s{chance.randrange(KEYS):03}"
        ms = BEGUN_MS + n * YEAR_MS // count - (chance.randrange(3 * HOUR_MS) if n % 1000 == 999 else 0)
        t, rh = chance.gauss(22, 3), chance.gauss(40, 5)
        decimals = [chance.randint(1, 4) if is_uneven else usual for usual in (2, 1)]
        yield key, ms, f'{{"sensor":"{key}","at":{ms},"t":{t:.{decimals[0]}f},"rh":{rh:.{decimals[1]}f},"state":"running"}}'


def hour(number: int) -> list[str]:
    return ["--from", f"@{BEGUN_MS + number * HOUR_MS}", "--to", f"@{BEGUN_MS + (number + 1) * HOUR_MS}"]


def spread(values: Sequence[float]) -> str:
    return f"{statistics.median(values):.3f} ({min(values):.3f}–{max(values):.3f})"


class Comparison:
    def __init__(self, broker: Broker, readings: list[Reading], rounds: int) -> None:
        self.broker, self.readings, self.rounds = broker, readings, rounds
        file = broker.folder / "readings.ndjson"
        file.write_text("".join(f"{value}\n" for _, _, value in readings))
        self.database = duckdb.connect(config={"threads": 1})
        self.database.execute(f"CREATE VIEW readings AS FROM read_ndjson('{file}')")

    def duckdb_s(self, query: str) -> float:
        before = time.process_time()
        self.database.execute(f"COPY ({query}) TO '{self.broker.folder}/answer.csv'")
        return time.process_time() - before

    def export_s(self, arguments: Sequence[str], query: str) -> float:
        """The last column of the answer must add up to that of the query."""
        seconds, rows = self.broker.export(*arguments)
        expected = self.database.execute(query).fetchall()
        assert len(rows) == len(expected) > 0, arguments
        assert math.isclose(sum(float(row[-1]) for row in rows), sum(row[-1] for row in expected)), arguments
        return seconds

    def show(self, name: str, goal: float, own: Callable[[], float], other: Callable[[], float]) -> None:
        others, owns = zip(*((other(), own()) for _ in range(self.rounds)), strict=True)
        ratio = statistics.median(owns) / statistics.median(others)
        print(f"| {name} | {spread(owns)} | {spread(others)} | {ratio:.2f} | {goal} |", flush=True)

    def measure_cpu(self, topic: str, settings: Sequence[str]) -> None:
        self.broker.write(topic, settings, self.readings, is_stamped=not settings)
        select = ["--select", "COUNT(*) AS n, MIN(value.t) AS low, MAX(value.t) AS high, AVG(value.t) AS t"]
        summary = [topic, "--window", "7d", "--group-by", "key", *select]
        week = 'time_bucket(INTERVAL 7 DAY, epoch_ms("at"))'
        weeks = f"SELECT {week}, sensor, count(*), min(t), max(t), avg(t) FROM readings"
        all_weeks = f"{weeks} GROUP BY ALL ORDER BY ALL"
        one_hour = f'{weeks} WHERE ("at" - {BEGUN_MS}) // {HOUR_MS} = 100 GROUP BY ALL'
        hot = [topic, "--where", "value.t > 31", "--select", "key, value.at, value.t"]
        hot_rows = 'SELECT sensor, "at", t FROM readings WHERE t > 31'
        computed = [topic, "--where", "value.t * 1.8 + 32 > 87.81", *hot[3:]]
        computed_rows = hot_rows.replace("t > 31", "t * 1.8 + 32 > 87.81")
        order = '"at"' if settings else "n"
        latest = f"SELECT arg_max(t, {order}) FROM (SELECT *, row_number() OVER () AS n FROM readings) GROUP BY sensor"
        topics = (f"{topic}-{number}" for number in range(self.rounds))
        asked = [topic, "--latest", "--select", "key, value.t"]

        def first_latest_s() -> float:
            asked[0] = next(topics)
            self.broker.write(asked[0], settings, self.readings, is_stamped=not settings)
            return self.export_s(asked, latest)

        def second_latest_s() -> float:
            seconds = self.export_s(asked, latest)
            self.broker.run("topic", "delete", asked[0], "--permanently")
            return seconds

        def summary_s() -> float:
            return self.export_s(summary, all_weeks)

        print(f"\n| by {topic} | CPU s | the other | ratio | goal |\n|{' --- |' * 5}")
        self.show("a summary, against DuckDB", 1, summary_s, lambda: self.duckdb_s(all_weeks))
        self.show("a selective filter, against DuckDB", 1, lambda: self.export_s(hot, hot_rows), lambda: self.duckdb_s(hot_rows))
        self.show(
            "a filter that computes, against DuckDB",
            1,
            lambda: self.export_s(computed, computed_rows),
            lambda: self.duckdb_s(computed_rows),
        )
        self.show("one early hour, against all", 0.05, lambda: self.export_s([*summary, *hour(100)], one_hour), summary_s)
        self.show("the latest values again, against the first time", 0.1, second_latest_s, first_latest_s)

    def measure_downloads(self, topic: str, settings: Sequence[str]) -> None:
        broker, topic = self.broker, f"tiered-{topic}"
        tiered = ["remote.storage.enable=true", "local.retention.ms=1000", f"segment.bytes={16 << 20}"]
        broker.write(topic, [*settings, *tiered], self.readings, is_stamped=not settings)
        segments = broker.folder / "data"
        while sum(file.stat().st_size for file in segments.glob(f"**/{topic}-0*/*.log")) > 1 << 20:
            time.sleep(1)
        in_hour = sum((ms - BEGUN_MS) // HOUR_MS == 100 for _, ms, _ in self.readings)
        rare = ["--where", f"key = '{RARE_KEY}'"]
        for name, arguments, rows in [("one hour", hour(100), in_hour), ("a rare key", rare, 1)]:
            # The restart empties the cache.
            broker.stop()
            broker.start()
            assert len(broker.export(topic, *arguments)[1]) == rows
            # Downloads that run ahead of the reader count too.
            time.sleep(1)
            mb = broker.metric("tidemark_store_downloaded_bytes_total") / 1e6
            print(f"| {name}, by {topic.removeprefix('tiered-')} | {mb:.1f} | {mb / CHUNK_MB:.1f} | 2 |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="the program tidemark")
    parser.add_argument("--readings", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--uneven", action="store_true", help="give the numbers different lengths")
    parser.add_argument("--timestamps-only", action="store_true", help="for a release without tidemark.payload")
    options = parser.parse_args()
    topics: dict[str, list[str]] = {"timestamp": []}
    if not options.timestamps_only:
        topics["device-time"] = NAMED_TIME
    with tempfile.TemporaryDirectory() as folder:
        broker = Broker(options.program, Path(folder))
        try:
            comparison = Comparison(broker, list(year_of(options.readings, options.uneven)), options.rounds)
            for topic, settings in topics.items():
                comparison.measure_cpu(topic, settings)
            print(f"\n| a tiered year | MB downloaded | chunks | goal |\n|{' --- |' * 4}")
            for topic, settings in topics.items():
                comparison.measure_downloads(topic, settings)
        finally:
            broker.stop()


if __name__ == "__main__":
    main()
