"""A stream of numbered messages, with its pace and with the record of what was acknowledged and received."""

import base64
import hashlib
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

# A client gives up its connection after waiting this long for an answer.
ANSWER_SECONDS = 20
HURRIED_PERIOD = 0.1


class Stopped(Exception):
    """The writer of a stream must end."""


@dataclass
class Stream:
    name: str
    period: float
    size: int
    is_acknowledged: bool = True
    has_reader: bool = False
    is_hurried: bool = False
    acknowledged: list[int] = field(default_factory=list)
    acknowledged_at: list[float] = field(default_factory=list)
    received: set[int] = field(default_factory=set)
    received_at: list[float] = field(default_factory=list)
    damaged: int = 0
    last_error: str = "none"
    stopping: threading.Event = field(default_factory=threading.Event)
    last_number: int = 0
    last_write_at: float = 0

    def payload(self, number: int) -> bytes:
        """The number determines all bytes, so a reader can check them. They hardly compress."""
        head = f"{self.name} {number} ".encode()
        return (head + base64.b64encode(hashlib.shake_128(head).digest(self.size)))[: self.size]

    def number_of(self, payload: bytes) -> int | None:
        """Returns nothing for a payload that is damaged or belongs to another stream."""
        words = payload.split(b" ", 2)
        if len(words) == 3 and words[1].isdigit() and payload == self.payload(int(words[1])):
            return int(words[1])
        return None

    def write(self, send: Callable[[bytes], object], count: int) -> None:
        """`send` returns after the acknowledgement, or raises an error. A number is never sent twice."""
        for _ in range(count):
            while not self.stopping.is_set() and (rest := self.seconds_to_wait()) > 0:
                time.sleep(min(rest, HURRIED_PERIOD))
            if self.stopping.is_set():
                raise Stopped
            self.last_write_at = time.monotonic()
            self.last_number += 1
            send(self.payload(self.last_number))
            if self.is_acknowledged:
                self.acknowledged.append(self.last_number)
                self.acknowledged_at.append(time.monotonic())

    def seconds_to_wait(self) -> float:
        return self.last_write_at + (HURRIED_PERIOD if self.is_hurried else self.period) - time.monotonic()

    def receive(self, payload: bytes) -> None:
        number = self.number_of(payload)
        if number is None:
            self.damaged += 1
        elif number not in self.received:
            self.received.add(number)
            self.received_at.append(time.monotonic())

    def events(self) -> dict[str, list[float]]:
        """Returns the times of each kind of event that shows this stream to be alive."""
        kinds = [("acknowledged", self.is_acknowledged, self.acknowledged_at), ("received", self.has_reader, self.received_at)]
        return {kind: times for kind, applies, times in kinds if applies}
