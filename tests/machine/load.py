"""Says which clients write and read how much, and keeps them connecting again and again."""

import threading
import time
from collections.abc import Callable

import http_clients
import kafka_clients
import mqtt_clients
import queue_clients
from core import tidemark
from ports import Ports
from progress import wait
from stream import Stopped, Stream

Client = Callable[[int, Stream], None]


class Load:
    def __init__(self, ports: Ports) -> None:
        self.ports = ports
        # The camera alone writes up to 720 MB in two hours. All MQTT names share the topic `mqtt`, which has no settings.
        self.camera = Stream("camera", period=1, size=100_000)
        self.sensors = Stream("sensors", period=0.1, size=100, is_acknowledged=False, has_reader=True)
        self.wills = Stream("wills", period=0.5, size=50, has_reader=True)
        self.alarms = Stream("alarms", period=10, size=100)
        self.commands = Stream("commands", period=15, size=100)
        self.quiet = Stream("quiet", period=10, size=200)
        self.kept = [self.alarms, self.commands, self.quiet]
        # Each of these streams has a topic of its name, whose reader must get all that was acknowledged.
        self.busy = [Stream(name, period=0.5, size=500, has_reader=True) for name in ("kafka", "http", "amqp", "stomp")]
        self.streams = [self.camera, self.sensors, self.wills, *self.kept, *self.busy]
        self.writers: list[threading.Thread] = []

    def prepare(self) -> None:
        create = "topic", "create", "--partitions", "1"
        tidemark(self.ports.kafka, *create, self.quiet.name, "-c", "retention.ms=-1", "-c", "retention.bytes=-1")
        tidemark(self.ports.kafka, *create, *(stream.name for stream in self.busy), "-c", "retention.bytes=1000000")
        mqtt_clients.fall_asleep(self.ports.mqtt)

    def start(self) -> None:
        ports = self.ports
        kafka, http, amqp, stomp = self.busy
        clients: list[tuple[Stream, int, Client, Client | None]] = [
            (self.camera, ports.mqtt, mqtt_clients.camera, None),
            (self.sensors, ports.mqtt, mqtt_clients.sensors, mqtt_clients.watch),
            (self.wills, ports.mqtt, mqtt_clients.visitors, mqtt_clients.watch),
            (self.alarms, ports.mqtt, mqtt_clients.announce, None),
            (self.commands, ports.mqtt, mqtt_clients.announce, None),
            (self.quiet, ports.kafka, kafka_clients.produce, None),
            (kafka, ports.kafka, kafka_clients.produce, kafka_clients.consume),
            (http, ports.http, http_clients.post, http_clients.Follower()),
            (amqp, ports.amqp, queue_clients.send_amqp, queue_clients.receive_amqp),
            (stomp, ports.stomp, queue_clients.send_stomp, queue_clients.receive_stomp),
        ]
        for stream, port, writer, reader in clients:
            self.writers.append(threading.Thread(target=repeat, args=(writer, port, stream, True), daemon=True))
            self.writers[-1].start()
            if reader:
                threading.Thread(target=repeat, args=(reader, port, stream, False), daemon=True).start()

    def stop_writers(self) -> None:
        for stream in self.streams:
            stream.stopping.set()
        wait(120, lambda: "a writer has not stopped" if any(writer.is_alive() for writer in self.writers) else "")

    def acknowledged_bytes(self) -> int:
        return sum(len(stream.acknowledged) * stream.size for stream in self.streams)

    def wait_for_progress(self, streams: list[Stream], count: int = 1) -> None:
        """Waits until each stream has had so many further acknowledgements, and deliveries if it has a reader."""
        goals = [(stream, kind, times, len(times) + count) for stream in streams for kind, times in stream.events().items()]

        def obstacle() -> str:
            return "; ".join(
                f"too little of the stream {stream.name} was {kind} (last error: {stream.last_error})"
                for stream, kind, times, goal in goals
                if len(times) < goal
            )

        wait(120, obstacle)


def repeat(client: Client, port: int, stream: Stream, is_writer: bool) -> None:
    while not (is_writer and stream.stopping.is_set()):
        try:
            client(port, stream)
        except Stopped:
            return
        except Exception as error:  # noqa: BLE001 - Each library has its own errors, and the verdict notices a silent stream.
            stream.last_error = f"{type(error).__name__}: {error}"
            time.sleep(1)
