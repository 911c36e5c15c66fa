#!/usr/bin/env python3
"""Measures an edge and its core beside a leaf node of NATS whose JetStream stream is mirrored in a cluster of three.

    pip install confluent-kafka
    python3 benches/peers/leaf_node.py target/dist/tidemark PATH/TO/nats-server

NATS needs version 2.10 or newer, for `sync_interval: always`. Devices send JSON readings one at a time: to Tidemark with MQTT
at QoS 1, and to NATS with its own protocol. A reader in the core must get each reading once.
"""

import argparse
import asyncio
import json
import os
import random
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from delayed_link import DelayedLink
from processes import Processes, cell
from secure_clusters import HOSTS, create_certificates
from site_clients import Device
from site_servers import LINK_PORT, PROXY_PORT, NatsSite, Site, TidemarkSite

ROUND_TRIP_S = 0.1
DEVICES = 100
TIMEOUT_S = 300


class Trial:
    def __init__(self, site: Site, link: DelayedLink) -> None:
        self.site, self.link, self.chance = site, link, random.Random(1)
        self.sent_at: list[float] = []
        self.arrived_at: dict[int, float] = {}
        self.results: dict[str, list[float]] = defaultdict(list)

    async def read(self) -> None:
        async for payload in self.site.arrivals():
            if (number := json.loads(payload)["number"]) in self.arrived_at:
                raise RuntimeError(f"The core has delivered reading {number} twice.")
            self.arrived_at[number] = time.monotonic()

    async def connect(self) -> Device:
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                try:
                    return await self.site.device()
                except OSError:
                    await asyncio.sleep(0.005)

    async def send(self, device: Device) -> None:
        temperature, humidity = self.chance.randrange(1800, 2400) / 10, self.chance.randrange(30, 60)
        reading = {"number": len(self.sent_at), "time": time.time_ns() // 10**6, "t": temperature, "rh": humidity}
        self.sent_at.append(time.monotonic())
        await device.publish(json.dumps(reading).encode())

    async def flood(self, each: int) -> None:
        async def send_all() -> None:
            device = await self.connect()
            for _ in range(each):
                await self.send(device)
            device.writer.close()

        await asyncio.gather(*(send_all() for _ in range(DEVICES)))

    async def all_arrived(self) -> None:
        async with asyncio.timeout(TIMEOUT_S):
            while len(self.arrived_at) < len(self.sent_at):
                await asyncio.sleep(0.005)

    def used(self) -> tuple[float, float, float]:
        return self.site.edge.cpu_s(), self.site.core.cpu_s(), self.link.carried_bytes

    def note_costs(self, load: str, before: tuple[float, float, float], count: int) -> None:
        edge_s, core_s, carried = (now - then for now, then in zip(self.used(), before, strict=True))
        self.results[f"{load}: CPU µs for a reading at the edge"].append(edge_s * 1e6 / count)
        self.results[f"{load}: CPU µs for a reading in the core"].append(core_s * 1e6 / count)
        self.results[f"{load}: bytes on the link for a reading"].append(carried / count)

    async def full_speed(self, each: int) -> None:
        before, begun = self.used(), time.monotonic()
        await self.flood(each)
        self.results["full speed: readings/s that the edge confirms"].append(DEVICES * each / (time.monotonic() - begun))
        await self.all_arrived()
        self.results["full speed: readings/s into the core"].append(DEVICES * each / (time.monotonic() - begun))
        self.note_costs("full speed", before, DEVICES * each)

    async def steady(self, count: int) -> None:
        device, first, before = await self.connect(), len(self.sent_at), self.used()
        for _ in range(count):
            await asyncio.gather(self.send(device), asyncio.sleep(0.02))
        device.writer.close()
        await self.all_arrived()
        delays = sorted(self.arrived_at[number] - self.sent_at[number] for number in range(first, first + count))
        self.results["50 readings/s: ms to the reader in the core, p50"].append(delays[count // 2] * 1000)
        self.results["50 readings/s: ms to the reader in the core, p99"].append(delays[count * 99 // 100] * 1000)
        self.note_costs("50 readings/s", before, count)

    async def outage(self, each: int) -> None:
        self.link.cut()
        await self.flood(each)
        self.link.is_cut = False
        await self.all_arrived()
        assert self.link.used_at
        self.results["ms from a reconnect until the core has the backlog"].append(
            (time.monotonic() - self.link.used_at) * 1000
        )

    async def restart(self) -> None:
        self.results["peak MB of the edge"].append(self.site.edge.peak_mb("edge"))
        self.site.edge.kill("edge")
        await asyncio.sleep(1)
        begun = time.monotonic()
        self.site.start_edge()
        device = await self.connect()
        await self.send(device)
        device.writer.close()
        await self.all_arrived()
        self.results["ms from a start after kill -9 until the core has a reading"].append(
            (time.monotonic() - begun) * 1000
        )


async def measure(site: Site, options: argparse.Namespace) -> dict[str, list[float]]:
    link = DelayedLink(HOSTS[1], LINK_PORT, ROUND_TRIP_S)
    trial, proxy = Trial(site, link), await asyncio.start_server(link.serve, HOSTS[1], PROXY_PORT)
    site.start_edge()
    (await trial.connect()).writer.close()
    await site.prepare()
    async with asyncio.TaskGroup() as tasks:
        reading = tasks.create_task(trial.read())
        await trial.flood(10)
        await trial.all_arrived()
        for number in range(options.rounds):
            print(f"{site.name}: round {number + 1} of {options.rounds} begins.", file=sys.stderr)
            await trial.full_speed(options.readings // DEVICES)
            await trial.steady(500)
            await trial.outage(options.readings // DEVICES)
            await trial.restart()
        reading.cancel()
    link.cut()
    proxy.close()
    return trial.results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("nats_server", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--readings", type=int, default=20_000, help="their number at full speed, and in a backlog")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        home = Path(name)
        create_certificates(options.program, home / "certs")
        with Processes(home / "edge") as edge, Processes(home / "core") as core:
            own = asyncio.run(measure(TidemarkSite(edge, core, options.program), options))
        with Processes(home / "leaf") as edge, Processes(home / "hub") as core:
            other = asyncio.run(measure(NatsSite(edge, core, options.nats_server, home / "certs"), options))
    print("| | Tidemark | NATS | Tidemark ÷ NATS |\n| --- | --- | --- | --- |")
    for what, values in own.items():
        ratio = statistics.median(values) / statistics.median(other[what])
        print(f"| {what} | {cell(values, 0)} | {cell(other[what], 0)} | {ratio:.2f} |")


if __name__ == "__main__":
    main()
