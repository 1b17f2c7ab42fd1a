"""Fails with credentials in many places, and prints each event that Sentry's SDK would send."""

import json
import logging
import os
import sys

import sentry_sdk
from holdfast_mq import App, Message, Parked
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport


class Printing(Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            os.write(1, f"sentry: {json.dumps(event, default=str)}\n".encode())


logging.basicConfig(filename=os.devnull)
integrations = [LoggingIntegration(event_level=logging.ERROR)]
sentry_sdk.init(dsn="http://key@127.0.0.1/1", transport=Printing, attach_stacktrace=True, integrations=integrations)
app = App(log_level="error")


@app.handler("a", backoff=[], exhausted="park")
def charge(order: dict, message: Message):
    if sys.argv[1] == "unmasked":
        os.environ["HOLDFAST_BINARY"] += "-missing"  # no further process of the binary can start
    key = os.environ["KEY"]
    sentry_sdk.set_tag("shop", "acme")
    sentry_sdk.add_breadcrumb(message=f"GET /rates?api_key={key}", data={"bare": key, "headers": {"X-Token": os.environ["TOKEN"]}, "ratio": float("nan")})
    if not order["leaks"]:
        raise LookupError("no such card")
    try:
        raise ConnectionError(f"no route to {os.environ['LEAK']}")
    except ConnectionError as error:
        raise RuntimeError(f"401 for /charge?api_key={key} with {message.headers['authorization']}") from error


@app.on_parked
def give_up(parked: Parked):
    raise OSError(f"cannot mail {parked.message.headers['authorization']}")


app.run()
