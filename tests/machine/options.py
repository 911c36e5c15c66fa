"""The options of the test. Running this file only checks them, before anything is built."""

import argparse
from dataclasses import dataclass


@dataclass(frozen=True)
class Options:
    seconds: int
    resets: int
    disk_mb: int
    fills: int


def parse() -> Options:
    parser = argparse.ArgumentParser("tests/machine/run", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--seconds", type=int, default=7200, help="how long the load runs before the resets")
    parser.add_argument("--resets", type=int, default=20, help="how many hard resets follow")
    parser.add_argument("--disk-mb", type=int, default=128, help="the size of the data disk in MiB")
    parser.add_argument("--fills", type=int, default=3, help="how many times the load must write that size")
    options = Options(**vars(parser.parse_args()))
    for name, least in ("seconds", 60), ("resets", 0), ("disk_mb", 16), ("fills", 0):
        if getattr(options, name) < least:
            parser.error(f"--{name.replace('_', '-')} must be at least {least}, unlike {getattr(options, name)}.")
    return options


if __name__ == "__main__":
    parse()
