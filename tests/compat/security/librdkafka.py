"""Runs the cases that `run` describes with librdkafka, through confluent-kafka."""

import time

from cases import PASSWORD, TOKEN, run_all
from confluent_kafka import Consumer, Producer


def login_settings(login):
    if login == "CERTIFICATE":
        keystore = "certs/alice/client.pem"
        return {"security.protocol": "SSL", "ssl.certificate.location": keystore, "ssl.key.location": keystore}
    sasl = {"security.protocol": "SASL_SSL", "sasl.mechanism": login}
    if login == "OAUTHBEARER":
        return sasl | {"oauth_cb": lambda _: (TOKEN, time.time() + 3600)}
    return sasl | {"sasl.username": "alice", "sasl.password": PASSWORD}


def run(login, address, name, rounds):
    settings = {"bootstrap.servers": address, "ssl.ca.location": "certs/ca.pem"} | login_settings(login)
    plain = Producer(settings | {"enable.idempotence": True})
    transactional = Producer(settings | {"transactional.id": name})
    consumer = Consumer(settings | {"group.id": name, "auto.offset.reset": "earliest"})
    consumer.subscribe([name])
    transactional.poll(0)  # This runs the token callback.
    transactional.init_transactions()
    for number in range(1, rounds + 1):
        plain.produce(name, f"plain {number}")
        plain.flush()
        for outcome, end in ("aborted", transactional.abort_transaction), ("committed", transactional.commit_transaction):
            transactional.begin_transaction()
            transactional.produce(name, f"{outcome} {number}")
            transactional.flush()
            end()
        values = [consumer.poll(60).value().decode() for _ in range(2)]
        assert values == [f"plain {number}", f"committed {number}"], values
        time.sleep(1)
    consumer.close()


run_all(run)
