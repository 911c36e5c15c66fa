"""Types the README's commands in their order into one shell. Only the builds are replaced, by the program under test."""

import os
import re
import shlex
import sys

from commands import ROOT, TIDEMARK, attempt, wrapper

README = (ROOT / "README.md").read_text()
PROLOGUE = """set -eux -o pipefail
trap 'set +e; tidemark cluster down; kill $(jobs -p); wait' EXIT
# A person sees the line `listening` before typing on.
serving() { for _ in $(seq 300); do grep -qs ^listening "$1" && return; sleep 0.2; done; false; }
"""


def typed(number, line):
    command = line.split("  #")[0].strip().removesuffix(" sleep 2")
    command = re.sub("^cargo run --features dev -- (.*)", r"tidemark \1 &", command)
    if command.startswith("cargo test"):
        return f"grep -qF {shlex.quote(command)} {ROOT}/.ci/run"
    if command.endswith("&"):
        return f"{command[:-1]} > {number}.out & serving {number}.out"
    if "examples/sites.py" in command:
        return f"timeout --foreground --preserve-status -s INT 20 {command} < <(sleep 20)"
    if "Ctrl-C" in line:
        return f"timeout 3 {command} || [ $? = 124 ]"
    return command


def test_every_command_works_in_its_order(network, tmp_path):
    blocks = re.findall(r"^```python\n((?s:.*?))^```|^    (.*)", README, re.MULTILINE)
    lines = [
        shlex.join([sys.executable, "-c", python]) if python else typed(number, line)
        for number, (python, line) in enumerate(blocks)
    ]
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    path = f"{wrapper(tmp_path, [TIDEMARK]).parent}:{os.environ['PATH']}"
    result = attempt("bash -c", [PROLOGUE + "\n".join(lines)], env={"PATH": path}, cwd=tmp_path)
    assert result.returncode == 0, result.stdout + result.stderr[-5000:]
    for shown in ['0 b\'{"t":21.5}', "\nedge-1.sensors,", "\n230\n", '\nworking on {"t":21.5}']:
        assert shown in result.stdout
    assert attempt("grep -rq plant-7.mqtt backups", cwd=tmp_path).returncode == 0, "another cluster was saved"


def test_the_readme_is_short():
    assert README.count("\n") <= 100


def test_every_figure_comes_from_the_manual():
    measured = "".join((ROOT / "docs" / name).read_text() for name in ["benchmarks.md", "building.md"])
    figures = re.findall(r"([\d.]+) MB", README)
    assert figures and all(f"| {figure} " in measured for figure in figures)
