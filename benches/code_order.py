#!/usr/bin/env python3
"""Writes src/code_order.ld from the functions that an edge with HTTP and MQTT runs. docs/building.md says when and how."""

import argparse
import platform
import re
import socket
import subprocess
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

SCRIPT = Path(__file__).parent.parent / "src/code_order.ld"
# A pattern may take this much unused code along. Short patterns are few, and outlast most changes to the source.
UNUSED_BYTES_MAX = 128 << 10
# The runtime's library has another form of names, and the compiler keeps slow paths in sections of their own.
ALWAYS = {"_R", "unlikely."}


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return str(server.getsockname()[1])


def patiently(*command: str) -> str:
    """Repeats a command until it succeeds, and returns its output."""
    for _ in range(60):
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode == 0:
            return result.stdout.strip()
        time.sleep(1)
    raise SystemExit(f"{' '.join(command)} has failed: {result.stderr}")


def used_functions(program: str) -> set[str]:
    """Runs the edge under qemu, which logs the name of each function that it translates."""
    core, link, mqtt = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}", free_port()
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as brokers:

        def start(launcher: str, flags: str) -> None:
            command = [*launcher.split(), program, "server", *flags.split()]
            brokers.callback(brokers.enter_context(subprocess.Popen(command, cwd=scratch)).kill)

        start("", f"--data core --listen {core} --no-http --edge-listen {link}")
        token = patiently(program, "edge", "invite", "site", "-b", core)
        start(
            f"qemu-{platform.machine()} -d in_asm -D trace",
            f"--listen 127.0.0.1:0 --http 127.0.0.1:0 --mqtt 127.0.0.1:{mqtt} --join-proxy none --join {token}",
        )
        patiently("mosquitto_pub", "-h", "127.0.0.1", "-p", mqtt, "-t", "a", "-m", "1", "-q", "1")
        patiently(program, "consume", "site.mqtt", "-b", core)
        # Heartbeats and checkpoints belong to the idle broker too.
        time.sleep(20)
        return set(re.findall(r"^IN: (\S+)", Path(scratch, "trace").read_text(), re.MULTILINE))


def prefixes(name: str) -> list[str]:
    """Returns the patterns for a mangled name, the shortest first. They lack its hash and the lengths of its types."""
    name = re.sub(r"(?<=_ZN)\d+_|(?<=3ptr)\d+", "*", re.sub(r"17h[0-9a-f]{16}E.*", "", name))
    return [name[: word.end()] for word in re.finditer(r"[a-zA-Z_]{3,}", name)] or [name]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="a build of the profile dist with its symbols")
    program = str(parser.parse_args().program.resolve())
    symbols = subprocess.check_output(["nm", "--print-size", program], text=True)
    sizes = {name: int(size, 16) for size, name in re.findall(r"\w (\w+) [tT] (?!_R)(\S+)", symbols)}
    if not any("tidemark" in name for name in sizes):
        raise SystemExit(f"{program} has no symbols in Rust's legacy form; docs/building.md shows how to build it")
    used = used_functions(program) & sizes.keys()
    unused_bytes: Counter[str] = Counter()
    for name in sizes.keys() - used:
        unused_bytes.update(dict.fromkeys(prefixes(name), sizes[name]))
    patterns = {
        next((prefix for prefix in choices if unused_bytes[prefix] <= UNUSED_BYTES_MAX), choices[-1])
        for choices in map(prefixes, used)
    }
    # Each pattern needs its own statement and a fixed beginning, or GNU ld takes many minutes.
    lines = "".join(f"  *(.text.{pattern}*)\n" for pattern in sorted(patterns | ALWAYS))
    head = "/* benches/code_order.py generates this file. It lists the code that every broker runs. */\n"
    SCRIPT.write_text(head + "SECTIONS { .text.common : {\n" + lines + "} } INSERT BEFORE .text;\n")
    print(f"{SCRIPT} has {len(patterns)} patterns for {len(used)} of {len(sizes)} functions")


if __name__ == "__main__":
    main()
