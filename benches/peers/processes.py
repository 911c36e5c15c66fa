"""The processes of one server, what they use, and the cells of a table of results."""

import os
import statistics
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Self


def output(*command: str | Path) -> str:
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))} has failed: {done.stdout}{done.stderr}")
    return done.stdout


def succeeds(*command: str | Path) -> bool:
    return subprocess.run(command, check=False, capture_output=True).returncode == 0


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 180
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"This has not happened within three minutes: {what}.")
        time.sleep(0.2)


def cell(values: Sequence[float], digits: int) -> str:
    """Returns the median with its range."""
    return f"{statistics.median(values):,.{digits}f} ({min(values):,.{digits}f}–{max(values):,.{digits}f})"


class Processes:
    """They are killed at the end of a `with` block, which prints their logs if it has failed."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        for name in list(self.running):
            self.kill(name)
            if kind:
                print(f"The log of {name} ends with:\n{self.log(name)[-3000:]}")

    def spawn(self, name: str, *command: str | Path, environment: Mapping[str, str] | None = None) -> None:
        with (self.folder / f"{name}.log").open("a") as log:
            variables = {**os.environ, **(environment or {})}
            self.running[name] = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder, env=variables)

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def kill(self, name: str) -> None:
        process = self.running.pop(name)
        process.kill()
        process.wait()

    def cpu_s(self) -> float:
        """Returns the user and system time of all processes together."""
        stats = (Path(f"/proc/{process.pid}/stat").read_text() for process in self.running.values())
        ticks = sum(int(field) for stat in stats for field in stat.rsplit(")", 1)[1].split()[11:13])
        return ticks / os.sysconf("SC_CLK_TCK")

    def peak_mb(self, name: str) -> float:
        status = Path(f"/proc/{self.running[name].pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6
