#!/usr/bin/env python3
"""Answers questions about a stock, or asks one. It needs `pip install python-qpid-proton`.

  query.py HOST:PORT direct/NAME         answers until Ctrl-C
  query.py HOST:PORT direct/NAME ITEM    prints how many there are
"""
import sys

from proton import Message, Timeout
from proton.reactor import AtMostOnce
from proton.utils import BlockingConnection, SendException

STOCK = {"pumps": 12, "valves": 40}


def answer(connection: BlockingConnection, address: str) -> None:
    questions = connection.create_receiver(address, credit=10)
    answers = connection.create_sender(None, options=AtMostOnce())
    while True:
        question = questions.receive(timeout=None)
        questions.accept()
        if question.reply_to:
            count = STOCK.get(str(question.body), 0)
            answers.send(Message(address=question.reply_to, correlation_id=question.id, body=count))


def ask(connection: BlockingConnection, address: str, item: str) -> None:
    answers = connection.create_receiver(None, dynamic=True)
    try:
        connection.create_sender(address).send(Message(reply_to=answers.remote_source.address, body=item))
        print(answers.receive(timeout=10).body)
    except (SendException, Timeout):
        sys.exit(f"Nobody has answered at {address}. Check its receiver, and the rule in the core.")
    finally:
        connection.close()


if __name__ == "__main__":
    match sys.argv[1:]:
        case [broker, name]:
            answer(BlockingConnection(broker), name)
        case [broker, name, wanted]:
            ask(BlockingConnection(broker), name, wanted)
        case _:
            sys.exit(__doc__)
