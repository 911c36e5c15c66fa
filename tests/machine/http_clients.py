"""The HTTP clients. Each function is one connection from its beginning to its end."""

import json
import time
from contextlib import closing
from http.client import HTTPConnection

from ports import HOST
from stream import ANSWER_SECONDS, Stream


def ask(connection: HTTPConnection, method: str, path: str, body: bytes | None = None) -> bytes:
    connection.request(method, path, body, {"Content-Type": "text/plain"} if body else {})
    response = connection.getresponse()
    answer = response.read()
    if response.status not in (200, 201, 204):
        raise ConnectionError(f"The status was {response.status}: {answer.decode()}")
    return answer


def post(port: int, stream: Stream) -> None:
    with closing(HTTPConnection(HOST, port, timeout=ANSWER_SECONDS)) as connection:
        stream.write(lambda value: ask(connection, "POST", f"/v1/streams/{stream.name}/records", value), 5)


class Follower:
    """This reader keeps its cursor from one connection to the next."""

    def __init__(self) -> None:
        self.position = "offset=earliest"

    def __call__(self, port: int, stream: Stream) -> None:
        with closing(HTTPConnection(HOST, port, timeout=ANSWER_SECONDS)) as connection:
            for _ in range(5):
                if answer := ask(connection, "GET", f"/v1/streams/{stream.name}/records?{self.position}&max_wait=2000"):
                    page = json.loads(answer)
                    for record in page["records"]:
                        stream.receive(record["value"].encode())
                    self.position = f"cursor={page['next_cursor']}"
                time.sleep(1)
