"""The course of the test: joining, the long load, the resets, and the core's return. `run` starts it."""

import csv
import os
import signal
import sys
import time
from contextlib import suppress
from dataclasses import astuple, fields
from pathlib import Path

import mqtt_clients
from core import EDGE, Core
from kafka_clients import replay
from load import Load
from machine import Machine, accelerator
from options import Options, parse
from ports import Ports
from progress import Failure, say, wait
from samples import Sample
from stream import Stream
from verdict import Verdict

CATCH_UP_SECONDS_MAX = 900


class Proof:
    def __init__(self, options: Options, folder: Path, logs: Path, ports: Ports) -> None:
        self.options, self.ports = options, ports
        self.core, self.machine = Core(folder, logs, ports), Machine(folder, logs, ports)
        self.load, self.verdict = Load(ports), Verdict()

    def join(self) -> None:
        self.core.start()
        self.machine.install(os.environ["SYSTEM"], os.environ["PACKAGE"], self.options.disk_mb, self.core.invite())
        say(f"The package is installed, and the machine boots under {accelerator()} with a data disk of {self.options.disk_mb} MiB.")
        self.machine.boot()
        self.core.wait_for_edge()
        self.load.prepare()
        self.load.start()
        self.load.wait_for_progress(self.load.streams)
        self.core.stop()
        say("The edge has joined and serves all clients. Its core is now absent.")

    def endure(self) -> None:
        start = time.monotonic()
        end = start + self.options.seconds
        while (rest := end - time.monotonic()) > 0:
            time.sleep(min(rest, 60, self.options.seconds / 10))
            self.machine.check_running()
            counts = ", ".join(f"{one.name} {len(one.acknowledged or one.received)}" for one in self.load.streams)
            say(f"{self.machine.samples[-1]}; {counts}")
        self.verdict.levels_off(self.machine.samples, start, end, self.options.disk_mb)
        for stream in self.load.streams:
            self.verdict.kept_flowing(stream, start, end)
        written_mib = self.load.acknowledged_bytes() / 2**20
        fills = written_mib / self.options.disk_mb
        text = f"The acknowledged payloads have {written_mib:.0f} MiB, which is {fills:.2f} times the disk."
        if self.options.fills:
            self.verdict.check(fills >= self.options.fills, f"{text} They must fill it {self.options.fills} times.")
        else:
            say(f"{text} With --fills 0, this run proves nothing about a full disk.")

    def reset(self, number: int) -> None:
        # The rare streams hurry, so that the cut comes just after acknowledgements and in the middle of further writes.
        for stream in self.load.kept:
            stream.is_hurried = True
        self.load.wait_for_progress(self.load.kept, count=3)
        self.machine.wait_for_sample()
        self.machine.cut_power()
        cut_at = time.monotonic()
        age = cut_at - min(stream.acknowledged_at[-1] for stream in self.load.kept)
        for stream in self.load.kept:
            stream.is_hurried = False
        say(f"Reset {number} of {self.options.resets} comes within {age:.2f} s of an acknowledgement in each kept stream.")
        self.machine.boot()
        say(f"The service is back after {time.monotonic() - cut_at:.0f} s: {self.machine.samples[-1]}.")
        self.audit_edge(f"After reset {number}, the edge")
        self.load.wait_for_progress(self.load.streams)

    def stored(self, port: int, prefix: str, streams: list[Stream]) -> dict[str, set[int | None]]:
        """Reads the numbers of the intact messages of each stream from the logs."""
        found: dict[str, set[int | None]] = {stream.name: set() for stream in streams}
        for topic in "mqtt", self.load.quiet.name:
            for payload in replay(port, prefix + topic):
                for stream in streams:
                    if payload.startswith(stream.name.encode()):
                        found[stream.name].add(stream.number_of(payload))
        return found

    def audit_edge(self, place: str) -> None:
        acknowledged = {stream.name: list(stream.acknowledged) for stream in self.load.kept}
        for name, found in self.stored(self.ports.kafka, "", self.load.kept).items():
            self.verdict.has_all(place, name, acknowledged[name], found)

    def reunite(self) -> None:
        say("The core returns, while the load continues.")
        start = time.monotonic()
        self.core.start()
        self.core.wait_for_edge()
        self.wait_for_core()
        say(f"The core has caught up after {time.monotonic() - start:.0f} s.")
        self.load.wait_for_progress(self.load.streams)
        self.load.stop_writers()
        self.wait_for_core()
        streams = [self.load.alarms, self.load.quiet]
        found = self.stored(self.ports.core_kafka, f"{EDGE}.", streams)
        for stream in streams:
            self.verdict.has_all("The core", stream.name, stream.acknowledged, found[stream.name])

    def wait_for_core(self) -> None:
        """Waits until the core has what was acknowledged last. Earlier messages are judged afterwards."""
        streams = [self.load.alarms, self.load.quiet]
        newest = {stream.name: stream.acknowledged[-1] for stream in streams}

        def obstacle() -> str:
            found = self.stored(self.ports.core_kafka, f"{EDGE}.", streams)
            return "; ".join(f"the core lacks number {n} of the stream {name}" for name, n in newest.items() if n not in found[name])

        wait(CATCH_UP_SECONDS_MAX, obstacle, pause=5)

    def conclude(self) -> None:
        load, verdict = self.load, self.verdict
        self.audit_edge("In the end, the edge")
        mqtt_clients.wake_up(self.ports.mqtt, load.commands)
        verdict.has_all("The sleeping session", load.commands.name, load.commands.acknowledged, load.commands.received)
        picture, newest = load.camera.number_of(mqtt_clients.retained_picture(self.ports.mqtt)), load.camera.acknowledged[-1]
        verdict.check((picture or 0) >= newest, f"The retained picture is number {picture}, and {newest} was acknowledged last.")
        # The verdict names what the readers still lack after this time.
        with suppress(Failure):
            wait(120, lambda: "" if all(one.received.issuperset(one.acknowledged) for one in load.busy) else "a reader is behind")
        for stream in load.busy:
            verdict.has_all("The reader", stream.name, stream.acknowledged, set(stream.received))
        damaged = sum(stream.damaged for stream in load.streams)
        verdict.check(damaged == 0, f"The readers have received {damaged} damaged messages.")
        self.machine.wait_for_sample()

    def run(self) -> None:
        try:
            self.join()
            self.endure()
            for number in range(1, self.options.resets + 1):
                self.reset(number)
            self.reunite()
            self.conclude()
        except (Failure, OSError) as failure:
            self.verdict.check(False, f"The run ends early. {failure}")
        finally:
            self.machine.cut_power()
            self.core.stop()
        self.verdict.never_restarted(self.machine.samples)


def main() -> int:
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(143))
    logs = Path(os.environ["LOGS"])
    say(f"The logs of the guest and the core are kept in {logs}, where the samples follow in the end.")
    proof = Proof(parse(), Path(os.environ["SCRATCH"]), logs, Ports(*map(int, os.environ["PORTS"].split())))
    try:
        proof.run()
    finally:
        with open(logs / "samples.csv", "w", newline="") as file:
            csv.writer(file).writerows([[field.name for field in fields(Sample)], *map(astuple, proof.machine.samples)])
    say(f"{proof.verdict.passed} checks have passed, and {len(proof.verdict.failures)} have failed.")
    for text in proof.verdict.failures:
        say(f"FAILED {text}")
    return 1 if proof.verdict.failures else 0


if __name__ == "__main__":
    status = main()
    # The threads of the readers are still inside their libraries, where an orderly exit could hang or crash.
    os._exit(status)
