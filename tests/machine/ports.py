"""The ports on the host's loopback address. The first five lead into the guest."""

from typing import NamedTuple

HOST = "127.0.0.1"


class Ports(NamedTuple):
    kafka: int
    http: int
    mqtt: int
    amqp: int
    stomp: int
    core_kafka: int
    core_link: int
