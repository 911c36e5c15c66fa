"""Commands, waits, and the manual's first session."""

import os
import re
import shlex
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"
TIDEMARK = os.environ["TIDEMARK"]


def words(parts):
    """Splits the strings as a shell would, and keeps paths and lists as they are."""
    split = [
        shlex.split(part) if isinstance(part, str) else part if isinstance(part, list) else [part] for part in parts
    ]
    return [str(word) for part in split for word in part]


def attempt(*parts, env=None, timeout=300, **options):
    return subprocess.run(
        words(parts),
        env=os.environ | (env or {}),
        capture_output=True,
        text=True,
        check=False,
        timeout=timeout,
        **options,
    )


def run(*parts, **options):
    result = attempt(*parts, **options)
    assert result.returncode == 0, f"{result.args}: {result.stdout}{result.stderr}"
    return result.stdout


def succeeds(*parts):
    return attempt(*parts).returncode == 0


@contextmanager
def running(*parts, **options):
    with subprocess.Popen(words(parts), **options) as process:
        try:
            yield process
        finally:
            process.kill()


def until(what, ask, seconds=120):
    end = time.monotonic() + seconds
    while not (answer := ask()):
        assert time.monotonic() < end, f"this did not happen: {what}"
        time.sleep(0.3)
    return answer


def wrapper(folder, command):
    """Returns a file named tidemark that runs a command with its arguments."""
    path = folder / "tidemark"
    path.write_text(f'#!/bin/sh\nexec {shlex.join(words([command]))} "$@"\n')
    path.chmod(0o755)
    return path


def first_session(folder, tidemark, network=""):
    until("the broker is ready", lambda: succeeds(tidemark, "health"))
    section = (ROOT / "docs/install.md").read_text().split("## A first session")[1].split("\n## ")[0]
    commands = [
        line
        for line in re.findall(r"^    ((?:echo|tidemark|curl) .*)", section, re.MULTILINE)
        if "--follow" not in line
    ]
    path = f"{wrapper(folder, tidemark).parent}:{os.environ['PATH']}"
    printed = run(network, "bash -eo pipefail -c", ["\n".join(commands)], env={"PATH": path}, cwd=folder)
    assert "hello\n" in printed and '"value":{"t":21.5}' in printed
    python = section.split("```python")[1].split("```")[0]
    with running(
        network, "timeout 60", [sys.executable, "-u", "-c", python], stdout=subprocess.PIPE, text=True
    ) as client:
        assert [client.stdout.readline(), client.stdout.readline()] == ["0 b'hello'\n", "1 b'hello from Python'\n"]
        client.terminate()
        client.wait()
