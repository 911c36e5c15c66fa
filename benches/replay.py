#!/usr/bin/env python3
"""Measures the CPU time of loading JSON readings into pandas, and the memory of large exports.

    pip install pandas pyarrow confluent-kafka
    python3 benches/replay.py target/dist/tidemark

CPU time is that of the client and the broker together. The goals are a third of the time of a consumer's loop, and less
than 64 MB for an export of any size.
"""

import argparse
import io
import json
import os
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from urllib.request import urlopen

import pandas
from confluent_kafka import Consumer, Message, TopicPartition

PARTITIONS = 3


class Broker:
    def __init__(self, program: str, data: str) -> None:
        self.program, self.data = program, data
        self.start()

    def start(self) -> None:
        options = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", self.data, "--json", "--log", "warn"]
        self.process = subprocess.Popen([self.program, "server", *options], stdout=subprocess.PIPE)
        assert self.process.stdout
        banner = json.loads(self.process.stdout.readline())
        self.kafka, self.streams = banner["kafka"], f"http://{banner['http']}/v1/streams"

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def command(self, *arguments: str) -> list[str]:
        return [self.program, *arguments, "--bootstrap", self.kafka]

    def write(self, topic: str, pieces: Iterable[bytes]) -> None:
        subprocess.run(self.command("topic", "create", topic, "-p", str(PARTITIONS)), check=True, capture_output=True)
        command = self.command("produce", topic, "--key-separator", " ")
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as producer:
            assert producer.stdin
            producer.stdin.writelines(pieces)
        assert producer.returncode == 0

    def cpu_s(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def readings(count: int, note_bytes: int = 0) -> Iterable[bytes]:
    """Returns lines with a key and a reading. A note consists of random digits, so it compresses to about a half."""
    chance = random.Random(1)
    for n in range(count):
        sensor, t, rh = f"s{chance.randrange(20):02}", chance.gauss(22, 3), chance.gauss(40, 5)
        note = f',"note":"{chance.randbytes(note_bytes // 2).hex()}"' if note_bytes else ""
        yield f'{sensor} {{"sensor":"{sensor}","at":{1795428000000 + 50 * n},"t":{t:.2f},"rh":{rh:.1f}{note}}}\n'.encode()


def messages(broker: Broker, count: int) -> Iterable[Message]:
    consumer = Consumer({"bootstrap.servers": broker.kafka, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition("readings", partition, 0) for partition in range(PARTITIONS)])
    while count:
        some = consumer.consume(min(10_000, count), 10)
        count -= len(some)
        yield from some
    consumer.close()


def with_usual_loop(broker: Broker, count: int) -> pandas.DataFrame:
    rows = []
    for message in messages(broker, count):
        row = json.loads(message.value())
        row["_offset"], row["_timestamp"], row["_key"] = message.offset(), message.timestamp()[1], message.key()
        rows.append(row)
    return pandas.DataFrame(rows)


def with_tuned_loop(broker: Broker, count: int) -> pandas.DataFrame:
    """Leaves the JSON to Arrow's parser, and builds no object for a row."""
    values, offsets, timestamps, keys = [], [], [], []
    for message in messages(broker, count):
        values.append(message.value())
        offsets.append(message.offset())
        timestamps.append(message.timestamp()[1])
        keys.append(message.key())
    table = pandas.read_json(io.BytesIO(b"\n".join(values)), lines=True, engine="pyarrow")
    return table.assign(_offset=offsets, _timestamp=timestamps, _key=keys)


def compare_loads(broker: Broker, count: int, rounds: int) -> None:
    broker.write("readings", readings(count))
    ways: dict[str, Callable[[], pandas.DataFrame]] = {
        "a loop with confluent-kafka and json.loads": lambda: with_usual_loop(broker, count),
        "the same, with Arrow's JSON parser": lambda: with_tuned_loop(broker, count),
        "read_parquet": lambda: pandas.read_parquet(f"{broker.streams}/readings/records.parquet"),
        "read_csv": lambda: pandas.read_csv(f"{broker.streams}/readings/records.csv"),
    }
    times: dict[str, list[tuple[float, float]]] = {name: [] for name in ways}
    for _ in range(rounds):
        for name, load in ways.items():
            client_s, broker_s = time.process_time(), broker.cpu_s()
            table = load()
            times[name].append((time.process_time() - client_s, broker.cpu_s() - broker_s))
            assert len(table) == count
    print(f"| {count:,} readings into pandas | client: CPU s | broker | together | × the first |\n|{' --- |' * 5}")
    loop_s = statistics.median(map(sum, next(iter(times.values()))))
    for name, pairs in times.items():
        client_s, broker_s = (statistics.median(column) for column in zip(*pairs, strict=True))
        sums = [sum(pair) for pair in pairs]
        together = f"{statistics.median(sums):.2f} ({min(sums):.2f}–{max(sums):.2f})"
        print(f"| {name} | {client_s:.2f} | {broker_s:.2f} | {together} | {statistics.median(sums) / loop_s:.2f} |")


def peak_mb(pid: int) -> float:
    """Returns 0 once the process has ended."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) * 1024 / 1e6 for line in lines if line.startswith("VmHWM:"))


def measure_memory(broker: Broker, sizes_mb: list[int]) -> None:
    print(f"\n| topic, as Parquet | export: peak MB | its MB/s | download: the broker's peak MB |\n|{' --- |' * 4}")
    for mb in sizes_mb:
        broker.write(f"large-{mb}", readings(mb * 1000, note_bytes=935))
        begun, peak = time.monotonic(), 0.0
        command = broker.command("export", f"large-{mb}", "--format", "parquet")
        export = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        while export.poll() is None:
            peak = max(peak, peak_mb(export.pid))
            time.sleep(0.02)
        assert export.returncode == 0
        speed = mb / (time.monotonic() - begun)
        # The broker's peak must not be that of the writes.
        broker.stop()
        broker.start()
        with urlopen(f"{broker.streams}/large-{mb}/records.parquet") as response:
            while response.read(1 << 20):
                pass
        print(f"| {mb:,} MB | {peak:.0f} | {speed:.0f} | {peak_mb(broker.process.pid):.0f} |")
        subprocess.run(broker.command("topic", "delete", f"large-{mb}"), check=True, capture_output=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="the program tidemark")
    parser.add_argument("--readings", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--mb", type=int, nargs="*", default=[500, 5000], help="the sizes of the exports")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as data:
        broker = Broker(options.program, data)
        try:
            compare_loads(broker, options.readings, options.rounds)
            measure_memory(broker, options.mb)
        finally:
            broker.stop()


if __name__ == "__main__":
    main()
