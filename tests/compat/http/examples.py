"""Runs the `console` blocks of a Markdown page in one shell, and compares their output.

Usage: examples.py PAGE HOST:PORT

A command begins with "$ " and continues after a backslash. The lines up to the next command are its output, in which
"..." matches any text. Only the bridge's address is replaced.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

page, address = Path(sys.argv[1]), sys.argv[2]
text = re.sub(r"(localhost|127\.0\.0\.1):8080", address, page.read_text())
blocks = re.findall(r"^```console\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
examples = [
    re.split(r"(?<!\\)\n", example, maxsplit=1)
    for block in blocks
    for example in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]
]
script = "".join(f"{command}\nprintf '\\0%s\\0' $?\n" for command, _ in examples)
with tempfile.TemporaryDirectory() as directory:
    shell = subprocess.run(
        ["bash", "-c", script], cwd=directory, capture_output=True, text=True, timeout=300, check=True
    )

fields = shell.stdout.split("\0")[:-1]
failures = 0
for (command, expected), output, status in zip(examples, fields[::2], fields[1::2], strict=True):
    pattern = ".*".join(map(re.escape, expected.strip().split("...")))
    if status != "0" or not re.fullmatch(pattern, output.strip(), re.DOTALL):
        failures += 1
        print(f"$ {command}\nexpected:\n{expected}got, with exit status {status}:\n{output[:2000]}\n")
print(f"{page.name}: {len(examples) - failures} of {len(examples)} examples pass")
sys.exit(failures > 0)
