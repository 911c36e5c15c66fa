"""The smallest clients of MQTT and NATS. Each message waits for the confirmation that the edge has stored it."""

import asyncio
import itertools
import json
import struct
from typing import Any, Protocol, Self


class Device(Protocol):
    writer: asyncio.StreamWriter

    async def publish(self, payload: bytes) -> None: ...


class Mqtt:
    numbers = itertools.count()

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def connect(cls, host: str, port: int) -> Self:
        client, name = cls(*await asyncio.open_connection(host, port)), f"device-{next(cls.numbers)}".encode()
        await client.exchange(0x10, b"\0\4MQTT\4\2\0\0" + struct.pack(">H", len(name)) + name, b"\x20\2\0\0")
        return client

    async def exchange(self, kind: int, body: bytes, expected: bytes) -> None:
        length = [len(body)] if len(body) < 128 else [len(body) % 128 + 128, len(body) // 128]
        self.writer.write(bytes([kind, *length]) + body)
        if (response := await self.reader.readexactly(len(expected))) != expected:
            raise RuntimeError(f"The MQTT broker has responded with {response!r}.")

    async def publish(self, payload: bytes) -> None:
        await self.exchange(0x32, b"\0\x08readings\0\1" + payload, b"\x40\2\0\1")


class Nats:
    numbers = itertools.count()

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer, self.inbox = reader, writer, f"_INBOX.{next(self.numbers)}"

    @classmethod
    async def connect(cls, host: str, port: int) -> Self:
        client = cls(*await asyncio.open_connection(host, port))
        await client.reader.readline()
        client.writer.write(f'CONNECT {{"verbose":false}}\r\nSUB {client.inbox} 1\r\n'.encode())
        return client

    async def receive(self) -> bytes:
        while not (line := await self.reader.readuntil(b"\r\n")).startswith(b"MSG"):
            if line.startswith(b"PING"):
                self.writer.write(b"PONG\r\n")
            elif line.startswith(b"-ERR"):
                raise RuntimeError(f"NATS has responded with {line!r}.")
        return (await self.reader.readexactly(int(line.split()[-1]) + 2))[:-2]

    async def request(self, subject: str, payload: bytes) -> bytes:
        self.writer.write(f"PUB {subject} {self.inbox} {len(payload)}\r\n".encode() + payload + b"\r\n")
        if b'"error"' in (response := await self.receive()):
            raise RuntimeError(f"NATS has responded with {response!r}.")
        return response

    async def manage(self, operation: str, body: dict[str, Any]) -> None:
        """Tries until JetStream has a leader."""
        for attempts_left in reversed(range(30)):
            try:
                await asyncio.wait_for(self.request(f"$JS.API.{operation}", json.dumps(body).encode()), 2)
                return
            except RuntimeError, TimeoutError:
                if not attempts_left:
                    raise
                await asyncio.sleep(1)

    async def publish(self, payload: bytes) -> None:
        await self.request("readings", payload)
