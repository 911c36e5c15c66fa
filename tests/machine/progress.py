"""Prints the progress of the test, and waits with a limit."""

import time
from collections.abc import Callable

STARTED = time.monotonic()


class Failure(Exception):
    """The test has failed in a way that leaves no sense in continuing."""


def say(text: str) -> None:
    seconds = int(time.monotonic() - STARTED)
    print(f"{seconds // 3600}:{seconds // 60 % 60:02}:{seconds % 60:02} {text}", flush=True)


def wait(seconds: float, obstacle: Callable[[], str], pause: float = 0.05) -> None:
    """Waits until `obstacle` returns an empty text. Otherwise its last text becomes the failure."""
    deadline = time.monotonic() + seconds
    while text := obstacle():
        if time.monotonic() > deadline:
            raise Failure(f"After {seconds:.0f} s, {text}.")
        time.sleep(pause)
