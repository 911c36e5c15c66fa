"""The rules by which a run passes. Each prints its figures, whether it passes or not."""

from collections.abc import Collection
from itertools import pairwise
from statistics import fmean

from progress import say
from samples import Sample
from stream import Stream

# A figure has levelled off if its mean in the last third of the load exceeds its mean in the middle third by at most
# this much. The first third is left for caches and the disk to fill. In two hours, a third has about 4,800 MQTT sessions,
# so the rule notices if each of them leaves 220 bytes behind.
MEMORY_GROWTH_MIB_MAX = 1
DESCRIPTOR_GROWTH_MAX = 5
DISK_GROWTH_SHARE_MAX = 0.03
# The guest aims at a sample every two seconds. With far fewer, the means would say little.
SAMPLE_PERIOD_MAX = 10
# While the machine runs, no stream may be silent for longer than its period and these seconds.
SILENCE_SECONDS_MAX = 60


class Verdict:
    def __init__(self) -> None:
        self.passed = 0
        self.failures: list[str] = []

    def check(self, is_met: bool, text: str) -> None:
        say(f"{'ok    ' if is_met else 'FAILED'} {text}")
        if is_met:
            self.passed += 1
        else:
            self.failures.append(text)

    def levels_off(self, samples: list[Sample], start: float, end: float, disk_mb: int) -> None:
        third = (end - start) / 3
        middle, last = ([one for one in samples if 0 <= one.at - start - n * third < third and one.state == "active"] for n in (1, 2))
        fewest = min(len(middle), len(last))
        self.check(fewest >= third / SAMPLE_PERIOD_MAX, f"The last two thirds have {len(middle)} and {len(last)} samples.")
        if not fewest:
            return
        for name, figure, growth_max in (
            ("RssAnon in MiB", "memory_mib", MEMORY_GROWTH_MIB_MAX),
            ("The number of descriptors", "descriptors", DESCRIPTOR_GROWTH_MAX),
            ("The disk's use in MiB", "disk_mib", disk_mb * DISK_GROWTH_SHARE_MAX),
        ):
            before, after = (fmean(getattr(one, figure) for one in part) for part in (middle, last))
            peak = max(getattr(one, figure) for one in samples)
            self.check(
                after - before <= growth_max,
                f"{name} has a mean of {before:.1f} in the middle third and {after:.1f} in the last, and may grow by "
                f"{growth_max:.1f}. The peak is {peak:.1f}.",
            )

    def never_restarted(self, samples: list[Sample]) -> None:
        # The counters only grow within a boot, so its last sample has the totals.
        boots = {sample.boot: sample for sample in samples}.values()
        restarts, oom_kills = sum(last.restarts for last in boots), sum(last.oom_kills for last in boots)
        self.check(
            bool(boots) and restarts == oom_kills == 0,
            f"In {len(boots)} boots, systemd has restarted the service {restarts} times, and there were {oom_kills} OOM kills.",
        )

    def kept_flowing(self, stream: Stream, start: float, end: float) -> None:
        limit = stream.period + SILENCE_SECONDS_MAX
        for kind, times in stream.events().items():
            within = [at for at in times if start <= at <= end]
            silence = max(later - earlier for earlier, later in pairwise([start, *within, end]))
            is_met = bool(within) and silence <= limit
            self.check(
                is_met,
                f"Of the stream {stream.name}, {len(within)} messages were {kind}. The longest pause took {silence:.1f} s, "
                f"and may take {limit:.0f} s." + ("" if is_met else f" The last error was: {stream.last_error}"),
            )

    def has_all(self, place: str, name: str, acknowledged: Collection[int], found: Collection[int | None]) -> None:
        missing = sorted(set(acknowledged).difference(found))
        self.check(
            bool(acknowledged) and not missing,
            f"{place} has {len(acknowledged) - len(missing)} of the {len(acknowledged)} acknowledged messages of the stream {name}."
            + (f" The first missing numbers are {missing[:10]}." if missing else ""),
        )
