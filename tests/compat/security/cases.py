"""Runs the cases that `run` describes, each in its own thread."""

import os
import sys
import traceback
from pathlib import Path
from threading import Thread

PASSWORD = Path("password").read_text()
TOKEN = Path("token").read_text()


def run_all(run):
    """Calls `run(login, address, name, rounds)` for each case, and exits at the first failure."""

    def guarded(login, address, name, rounds):
        try:
            run(login, address, name, int(rounds))
        except Exception:  # noqa: BLE001
            print(traceback.format_exc(), name, file=sys.stderr, flush=True)
            os._exit(1)

    threads = [Thread(target=guarded, args=line.split()) for line in Path("cases").read_text().splitlines()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
