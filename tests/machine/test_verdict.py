"""Shows that each rule of the verdict can pass and can fail. `run` begins with these tests."""

import io
import unittest
from collections.abc import Callable
from contextlib import redirect_stdout
from dataclasses import replace

from samples import Sample, collect
from stream import Stream
from verdict import Verdict

LEVEL = [Sample(at, 1, "active", 0, 0, 40, 50, 100) for at in range(0, 7200, 2)]


def failures(rule: Callable[[Verdict], None]) -> int:
    verdict = Verdict()
    with redirect_stdout(io.StringIO()):
        rule(verdict)
    return len(verdict.failures)


def unlevel(samples: list[Sample]) -> int:
    return failures(lambda verdict: verdict.levels_off(samples, 0, 7200, 128))


def silent(times: range) -> int:
    stream = Stream("alarms", 10, 100, acknowledged_at=list(times))
    return failures(lambda verdict: verdict.kept_flowing(stream, 0, 7200))


class Rules(unittest.TestCase):
    def test_early_growth_and_a_sawtooth_pass(self) -> None:
        self.assertEqual(unlevel([replace(one, memory_mib=min(one.at / 50, 40)) for one in LEVEL]), 0)
        self.assertEqual(unlevel([replace(one, disk_mib=80 + one.at % 330 / 10) for one in LEVEL]), 0)

    def test_steady_growth_fails(self) -> None:
        self.assertEqual(unlevel([replace(one, memory_mib=40 + one.at / 1000) for one in LEVEL]), 1)
        self.assertEqual(unlevel([replace(one, descriptors=50 + int(one.at / 300)) for one in LEVEL]), 1)
        self.assertEqual(unlevel([replace(one, disk_mib=50 + one.at / 500) for one in LEVEL]), 1)

    def test_missing_samples_fail(self) -> None:
        self.assertEqual(unlevel(LEVEL[:2500]), 1)
        self.assertEqual(unlevel([]), 1)

    def test_a_restart_or_a_kill_in_an_earlier_boot_fails(self) -> None:
        later = replace(LEVEL[0], boot=2)
        self.assertEqual(failures(lambda verdict: verdict.never_restarted([LEVEL[0], later])), 0)
        self.assertEqual(failures(lambda verdict: verdict.never_restarted([replace(LEVEL[0], restarts=1), later])), 1)
        self.assertEqual(failures(lambda verdict: verdict.never_restarted([replace(LEVEL[0], oom_kills=1), later])), 1)

    def test_silence_fails_also_at_the_end(self) -> None:
        self.assertEqual(silent(range(0, 7200, 10)), 0)
        self.assertEqual(silent(range(0, 7200, 100)), 1)
        self.assertEqual(silent(range(0, 7100, 10)), 1)

    def test_a_lost_message_or_an_empty_stream_fails(self) -> None:
        self.assertEqual(failures(lambda verdict: verdict.has_all("The edge", "alarms", [1, 3], {1, 2, 3})), 0)
        self.assertEqual(failures(lambda verdict: verdict.has_all("The edge", "alarms", [1, 3], {1, 2})), 1)
        self.assertEqual(failures(lambda verdict: verdict.has_all("The edge", "alarms", [], {1})), 1)

    def test_a_damaged_message_does_not_count(self) -> None:
        stream = Stream("alarms", 10, 100)
        for payload in stream.payload(7), stream.payload(8)[:-1], Stream("commands", 10, 100).payload(9):
            stream.receive(payload)
        self.assertEqual((stream.received, stream.damaged), ({7}, 2))

    def test_a_cut_line_is_no_sample(self) -> None:
        line = b"state=active restarts=1 oom_kills=2 memory_kib=3072 descriptors=4 disk_kib=5120 end\r\n"
        samples: list[Sample] = []
        collect([line, line[:-8]], 9, samples)
        self.assertEqual([replace(one, at=0) for one in samples], [Sample(0, 9, "active", 1, 2, 3, 4, 5)])
