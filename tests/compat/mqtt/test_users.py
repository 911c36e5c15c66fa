"""The broker's users over TLS."""

import paho.mqtt.client as paho
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties


@pytest.mark.parametrize("protocol", [paho.MQTTv311, paho.MQTTv5])
def test_a_password_and_a_certificate_log_in(site, protocol):
    user = f"user{int(protocol)}"
    site.run(f"user add {user}", "a-long-password")
    site.run(f"acl allow {user} read mqtt")
    assert site.connect("mqtt", protocol=protocol).code == "Not authorized"
    assert site.connect("mqtt", login=(user, "wrong"), protocol=protocol).code == "Bad user name or password"
    reader = site.connect("mqtt", login=(user, "a-long-password"), protocol=protocol)
    reader.subscribe(user, 2)
    assert reader.next() == [2]
    writer, payload = site.connect("mqtt", site.admin, protocol=protocol), bytes(range(256)) * 2000
    for qos in range(3):
        writer.publish(user, payload, qos)
        message = reader.next()
        assert (message.qos, message.payload) == (qos, payload)


def test_the_properties_of_a_request_arrive_unchanged(site):
    client, sent = site.connect("mqtt", site.admin), Properties(PacketTypes.PUBLISH)
    client.subscribe("ask")
    client.next()
    sent.ResponseTopic, sent.CorrelationData, sent.PayloadFormatIndicator = "reply", b"\0\xff", 1
    sent.UserProperty = [("b", "1"), ("a", "ü"), ("b", "2"), ("Content-Type", "own")]
    client.publish("ask", "?", properties=sent)
    assert client.next().properties.json() == sent.json()
