"""Collects the lines that guest/sample prints, and notes when each has arrived."""

import re
import time
from collections.abc import Iterable
from dataclasses import dataclass

LINE = re.compile(r"state=(\S+) restarts=(\d+) oom_kills=(\d+) memory_kib=(\d+) descriptors=(\d+) disk_kib=(\d+) end")


@dataclass(frozen=True)
class Sample:
    """The counts of restarts and of kills for lack of memory begin at 0 with each boot."""

    at: float
    boot: int
    state: str
    restarts: int
    oom_kills: int
    memory_mib: float
    descriptors: int
    disk_mib: float

    def __str__(self) -> str:
        return (
            f"{self.state}, RssAnon {self.memory_mib:.1f} MiB, {self.descriptors} descriptors, "
            f"disk {self.disk_mib:.1f} MiB, {self.restarts} restarts, {self.oom_kills} OOM kills"
        )


def collect(lines: Iterable[bytes], boot: int, samples: list[Sample]) -> None:
    for line in lines:
        # A reset can cut a line short.
        if found := LINE.search(line.decode(errors="replace")):
            restarts, oom_kills, memory_kib, descriptors, disk_kib = map(int, found.groups()[1:])
            figures = memory_kib / 1024, descriptors, disk_kib / 1024
            samples.append(Sample(time.monotonic(), boot, found[1], restarts, oom_kills, *figures))
