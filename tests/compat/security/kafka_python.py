"""Runs the cases that `run` describes with kafka-python."""

import time

from cases import PASSWORD, TOKEN, run_all
from kafka import KafkaConsumer, KafkaProducer
from kafka.net.sasl.oauth import AbstractTokenProvider


class FixedToken(AbstractTokenProvider):
    def token(self):
        return TOKEN


def login_settings(login):
    if login == "CERTIFICATE":
        keystore = "certs/alice/client.pem"
        return {"security_protocol": "SSL", "ssl_certfile": keystore, "ssl_keyfile": keystore}
    sasl = {"security_protocol": "SASL_SSL", "sasl_mechanism": login}
    if login == "OAUTHBEARER":
        return sasl | {"sasl_oauth_token_provider": FixedToken()}
    return sasl | {"sasl_plain_username": "alice", "sasl_plain_password": PASSWORD}


def run(login, address, name, rounds):
    settings = {"bootstrap_servers": address, "ssl_cafile": "certs/ca.pem"} | login_settings(login)
    plain = KafkaProducer(**settings)
    transactional = KafkaProducer(transactional_id=name, **settings)
    consumer = KafkaConsumer(
        name, group_id=name, auto_offset_reset="earliest", isolation_level="read_committed", consumer_timeout_ms=60_000,
        **settings,
    )
    transactional.init_transactions()
    for number in range(1, rounds + 1):
        plain.send(name, f"plain {number}".encode()).get(60)
        for outcome, end in ("aborted", transactional.abort_transaction), ("committed", transactional.commit_transaction):
            transactional.begin_transaction()
            transactional.send(name, f"{outcome} {number}".encode()).get(60)
            end()
        values = [next(consumer).value.decode() for _ in range(2)]
        assert values == [f"plain {number}", f"committed {number}"], values
        time.sleep(1)
    for client in plain, transactional, consumer:
        client.close()


run_all(run)
