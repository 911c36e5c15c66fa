"""Runs the scenarios that SCENARIOS selects, and prints a line for each. The arguments are the STOMP and AMQP addresses."""

import importlib
import os
import re
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor, wait

from scene import PATIENCE, SCENARIOS, Scene


def observe(name):
    """A scenario yields its observations as pairs of a label and a value."""
    function, arguments = SCENARIOS[name]
    scene, notes = Scene(name, *sys.argv[1:]), []

    def play():
        for label, value in function(scene, *arguments):
            notes.append(f"{label}={value!a}".replace(scene.name, "NAME"))

    task = ThreadPoolExecutor(1).submit(play)
    if wait([task], 2 * PATIENCE).not_done:
        return f"FAILED with a timeout after {notes}"
    for client in scene.clients:
        client.close()
    if error := task.exception():
        stack = traceback.extract_tb(error.__traceback__)
        places = [f"{os.path.basename(frame.filename)}:{frame.lineno}" for frame in stack[2:5]]
        return f"FAILED with {error!a} at {places} after {notes}"
    return "; ".join(notes)


for module in ("frames", "delivery", "libraries", "addresses"):
    importlib.import_module(module)
names = [name for name in SCENARIOS if re.fullmatch(os.environ.get("SCENARIOS", ".*"), name)]
for name, line in zip(names, ThreadPoolExecutor(12).map(observe, names), strict=True):
    print(f"{name}: {line}", flush=True)
os._exit(0)  # A scenario that hangs still has its thread.
