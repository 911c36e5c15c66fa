"""Starts brokers, and ends them after each test."""

import json
import os
import subprocess
import time

import pytest

PORTS = iter(os.environ["ICEBERG_PORTS"].split())


def until(what, ask, seconds=60):
    deadline = time.monotonic() + seconds
    while not (answer := ask()):
        assert time.monotonic() < deadline, what
        time.sleep(0.02)
    return answer


class Broker:
    """It keeps its ports when it starts again."""

    def __init__(self, folder, flags):
        self.kafka, self.http = (f"127.0.0.1:{next(PORTS)}" for _ in range(2))
        self.log = folder.with_suffix(".log")
        self.arguments = ["server", "--data", folder, "--listen", self.kafka, "--http", self.http, *flags]
        self.start()

    def start(self):
        with self.log.open("w") as log:
            self.process = subprocess.Popen([os.environ["TIDEMARK"], *self.arguments], stdout=log, stderr=log)
        until(f"the broker listens, see {self.log}", lambda: "listening" in self.log.read_text())

    def kill(self):
        self.process.kill()
        self.process.wait()

    def run(self, *arguments, text=None):
        command = [os.environ["TIDEMARK"], *map(str, arguments), "--bootstrap", self.kafka]
        done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def table(self):
        return json.loads(self.run("table", "list", "--json"))

    def await_rows(self, rows):
        until(f"the table has {rows} rows", lambda: (self.table()["rows"] or 0) >= rows)


@pytest.fixture
def start(tmp_path):
    brokers = []

    def start(name, *flags):
        brokers.append(Broker(tmp_path / name, flags))
        return brokers[-1]

    yield start
    for broker in brokers:
        broker.kill()
