"""A proxy that delays the bytes between an edge and its core, counts them, and can be cut."""

import asyncio
import contextlib
import time


class DelayedLink:
    def __init__(self, host: str, port: int, round_trip_s: float) -> None:
        self.host, self.port, self.round_trip_s = host, port, round_trip_s
        self.carried_bytes = 0
        self.is_cut = False
        self.writers: set[asyncio.StreamWriter] = set()
        # When the first byte arrived since the last cut.
        self.used_at: float | None = None

    def cut(self) -> None:
        self.is_cut, self.used_at = True, None
        for writer in self.writers:
            writer.transport.abort()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers = {writer}
        try:
            if not self.is_cut:
                far_reader, far_writer = await asyncio.open_connection(self.host, self.port)
                writers.add(far_writer)
                self.writers |= writers
                self.used_at = self.used_at or time.monotonic()
                await asyncio.gather(self.carry(reader, far_writer), self.carry(far_reader, writer))
        except OSError, asyncio.CancelledError:
            pass
        finally:
            self.writers -= writers
            for one in writers:
                one.close()

    async def carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        pieces: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

        async def take() -> None:
            with contextlib.suppress(OSError):
                while piece := await reader.read(1 << 20):
                    self.carried_bytes += len(piece)
                    pieces.put_nowait((time.monotonic() + self.round_trip_s / 2, piece))
            pieces.put_nowait((time.monotonic() + self.round_trip_s / 2, b""))

        async def deliver() -> None:
            while True:
                due, piece = await pieces.get()
                await asyncio.sleep(due - time.monotonic())
                if not piece or writer.is_closing():
                    return writer.close()
                writer.write(piece)

        await asyncio.gather(take(), deliver())
