#!/usr/bin/env python3
"""Starts a core and two edges with simulated sensors.

Enter stops and starts the core, r and Enter replaces the machine of an edge, and Ctrl-C ends everything.
"""

import argparse
import json
import math
import os
import random
import select
import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

EDGES = ["plant-7", "harbour"]
# Each sensor's usual temperature, its swing, and the seconds of one cycle.
SENSORS = {"oven-1": (78, 9, 420), "oven-2": (61, 6, 270), "dryer": (42, 4, 170), "hall": (21, 1, 900)}
HISTORY_SECONDS = 900
HTTP = build_opener(ProxyHandler({}))


def find_program() -> str:
    if installed := shutil.which("tidemark"):
        return installed
    if not shutil.which("cargo"):
        sys.exit("Neither tidemark nor cargo is on the PATH. docs/install.md says how to install Tidemark.")
    root = Path(__file__).resolve().parent.parent
    subprocess.run(["cargo", "build", "--release", "--locked"], cwd=root, check=True)
    return str(root / os.environ.get("CARGO_TARGET_DIR", "target") / "release/tidemark")


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


class Site:
    def __init__(self, program: str, data: Path, *flags: str) -> None:
        self.name, self.data, self.log = data.name, data, data.with_suffix(".log")
        self.command = [program, "server", "--json", "--data", str(data), "--set", "log.retention.hours=24", *flags]
        self.kafka = self.http = "127.0.0.1:0"
        self.written = self.copied = 0
        self.start()

    def start(self) -> None:
        with self.log.open("w") as log:
            command = [*self.command, "--listen", self.kafka, "--http", self.http]
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, start_new_session=True)
        line = self.process.stdout and self.process.stdout.readline()
        if not line:
            sys.exit(f"The broker of {self.name} has not started:\n{self.log.read_text()}")
        addresses = json.loads(line)
        self.kafka, self.http = addresses["kafka"], addresses["http"]

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def replace(self, core: Site) -> None:
        """Destroys the edge's machine, and starts an empty one with a new token, which is its last flag."""
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.data)
        self.command[-1] = core.ask(f"admin/edges/{self.name}/invite", '{"replace": true}')["token"]
        self.count_copied(core)
        print(f"The machine of {self.name} is gone, with {self.written - self.copied} readings that had not gone up.")
        self.written = self.copied
        self.start()
        print("An empty one has joined, and its readings follow the old ones. The core's overview reports the event.")
        print("After ten replacements in a day, the copy stops, and the overview says how to continue it.")

    def count_copied(self, core: Site) -> None:
        # The core may be stopped, or may not have the topic yet.
        with suppress(OSError):
            self.copied = core.ask(f"streams/{self.name}.sensors/partitions/0")["latest"]

    def ask(self, path: str, body: str | None = None, kind: str = "application/json") -> Any:
        data = None if body is None else body.encode()
        request = Request(f"http://{self.http}/v1/{path}", data, {"Content-Type": kind, "Prefer": "return=minimal"})
        with HTTP.open(request, timeout=60) as response:
            return json.load(response)

    def measure(self, moments: list[float]) -> None:
        lines = []
        for moment in moments:
            for sensor, (usual, swing, cycle) in SENSORS.items():
                angle = math.tau * moment / cycle + EDGES.index(self.name)
                heat = usual + swing * (math.sin(angle) + math.sin(2.7 * angle) / 3 + random.gauss(0, 0.1))
                value = {"t": round(heat, 1), "humidity": round(60 - heat / 2 + random.random(), 1)}
                lines.append(json.dumps({"key": sensor, "timestamp": int(moment * 1000), "value": value}))
        self.written += self.ask(
            "streams/sensors/records:bulk", "\n".join(lines), "application/vnd.tidemark.record+ndjson"
        )["written"]


def simulate(core: Site, edges: list[Site]) -> None:
    keyboard = [sys.stdin]
    while True:
        is_up = core.process.poll() is None
        for edge in edges:
            edge.count_copied(core)
        backlogs = ", ".join(f"{edge.written - edge.copied} at {edge.name}" for edge in edges)
        line = f"The core is {'up' if is_up else 'stopped'}. Readings that wait: {backlogs}."
        print(line.ljust(78), end="\r" if sys.stdout.isatty() else "\n", flush=True)
        for edge in edges:
            edge.measure([time.time()])
        if select.select(keyboard, [], [], 1)[0]:
            typed = os.read(sys.stdin.fileno(), 1024)
            wants_replacement = typed.strip().lower() == b"r"
            if not typed:
                keyboard.clear()
            elif wants_replacement and is_up:
                edges[0].replace(core)
            elif wants_replacement:
                print("A new machine needs a token from the core. Press Enter to start the core first.")
            elif is_up:
                core.stop()
                print("The edges keep their readings. Press Enter to start the core again.")
            else:
                core.start()
                print("The edges find the core within 30 seconds, and catch up.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", help="the tidemark program; the default is the installed one, or else a new build")
    program = parser.parse_args().program or find_program()
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    with suppress(KeyboardInterrupt), TemporaryDirectory(prefix="tidemark-sites-") as folder, ExitStack() as stack:
        core, edges = Site(program, Path(folder, "core"), "--edge-listen", free_address()), []
        stack.callback(core.stop)
        for name in EDGES:
            token = core.ask(f"admin/edges/{name}/invite", "{}")["token"]
            edges.append(Site(program, Path(folder, name), "--join-proxy", "none", "--join", token))
            stack.callback(edges[-1].stop)
            edges[-1].measure([time.time() - ago for ago in range(HISTORY_SECONDS, 0, -1)])
        for site in [core, *edges]:
            print(f"{site.name:8} has its console at http://{site.http}/ and Kafka at {site.kafka}")
        print(f"\nWatch the readings arrive: http://{core.http}/#/topics/{EDGES[0]}.sensors?tab=plot")
        print(f"Press Enter to stop the core, or r and Enter to replace the machine of {EDGES[0]}.")
        print("Ctrl-C ends everything and deletes the data.\n")
        simulate(core, edges)
    print()


if __name__ == "__main__":
    main()
