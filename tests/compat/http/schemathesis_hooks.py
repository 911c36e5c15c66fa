"""Directs most generated requests to resources that exist, and keeps them from waiting for records."""

import itertools
import os

import requests
import schemathesis

URL = os.environ["BRIDGE_URL"]
session = requests.Session()
EXISTING = {
    "cluster": session.get(f"{URL}/v3/clusters").json()["data"][0]["cluster_id"],
    "topic": "t",
    "partition": 0,
    "group": "g",
    "instance": "i",
    "stream": "s",
}
uses_existing = itertools.cycle([True, True, False])
previous_operation = None


def create_resources():
    """Creates the resources again, because the previous operation may have deleted them."""
    session.post(f"{URL}/v1/streams/t/records", json={"t": 21})
    session.put(f"{URL}/v1/ds/s", json=[1])
    session.delete(f"{URL}/consumers/g/instances/i")
    session.post(f"{URL}/consumers/g", json={"name": "i", "auto.offset.reset": "earliest"})
    session.post(f"{URL}/consumers/g/instances/i/subscription", json={"topics": ["t"]})


@schemathesis.hook
def before_call(context, case, kwargs):
    global previous_operation
    if case.operation.label != previous_operation:
        previous_operation = case.operation.label
        create_resources()
    # Polls always go to the subscribed instance. Strimzi's dialect defines 500 for a poll without a subscription.
    is_poll = case.operation.label.endswith("{instance}/records")
    if case.path_parameters and (is_poll or next(uses_existing)):
        case.path_parameters = {name: EXISTING.get(name, value) for name, value in case.path_parameters.items()}
    if isinstance(case.query, dict):
        for name in ("timeout", "max_wait"):
            if str(case.query.get(name)).strip("[]'").isdigit():
                case.query[name] = 10
        case.query.pop("live", None)
    if "/queues/" in case.operation.label:
        # A share group cannot have the name of the consumer group.
        if case.path_parameters and case.path_parameters.get("group") == "g":
            case.path_parameters["group"] = "q"
        if isinstance(case.body, dict) and "wait" in case.body:
            case.body["wait"] = 10
