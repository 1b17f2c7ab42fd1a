"""Uses each kind of line of the protocol, and writes what its handlers got to calls.txt. A body names its first verdict."""

import asyncio
import logging
import re
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path

from holdfast_mq import (
    App,
    Busy,
    Discard,
    Hold,
    Malformed,
    Message,
    Outage,
    Park,
    Retry,
)

EXPECTED_CALLS = 17

app = App(grace=timedelta(minutes=1), release="1.43.0")
calls: list[str] = []
finished = asyncio.Event()
verdicts: dict[str, Exception] = {
    "retry": Retry("not yet", after=1),
    "busy": Busy("too many requests", after=1),
    "outage": Outage("the database is down"),
    "hold": Hold("the bank is down at https://shop:hunter2@bank.example"),
    "park": Park("the card was declined", group="declined cards"),
    "malformed": Malformed("it has no amount"),
    "discard": Discard("a test order"),
}


def note(call: str) -> None:
    calls.append(call)
    if len(calls) == EXPECTED_CALLS:
        finished.set()


class LoggedURLs(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if url := re.search(r"https:\S+@bank\.example", self.format(record)):
            note(f"log: {url[0]}")


logging.getLogger("holdfast_mq").addHandler(LoggedURLs())


@app.handler("ORDERS/billing", concurrency=1, ladder=["1s"], hold=timedelta(seconds=2), rate=100)
async def bill(body: bytes, message: Message) -> None:
    name = body.decode()
    if name == "done":
        note(
            f"done: {message.id} {message.queue} {message.exchange} {message.key} {message.type} {message.correlation_id} {message.reply_to} "
            f"{message.content_type} {message.content_encoding} {message.app_id} {message.timestamp} {message.headers['tenant']}"
        )
        message.publish({"n": 1}, exchange="MAIL", key="mail.receipt", id="r1", type="receipt", ordering_key=7, correlation_id="c1", headers={"tenant": "acme"})
        return
    note(f"{name}: attempt {message.attempt}, lap {message.lap}")
    if name in verdicts:
        raise verdicts.pop(name) from ValueError("its cause")


@app.handler("MAIL/sender", declare=True, bind=["MAIL=mail.>"], batch=5, ladder=["1s"], timeout="2s")
async def send(bodies: list[dict[str, int]], messages: list[Message]) -> None:
    if "mail: cancelled" not in calls:
        try:
            await asyncio.Event().wait()
        finally:
            note("mail: cancelled")
    message = messages[0]
    note(f"mail: {bodies[0]['n']} {message.id} {message.key} {message.type} {message.ordering_key} {message.correlation_id} {message.headers['tenant']}")


@app.use
async def around(message: Message | list[Message]) -> AsyncIterator[None]:
    if isinstance(message, Message) and message.type == "refund":
        note(f"middleware: {message.id}")
    yield


@app.health_check
def is_healthy() -> bool:
    return True


@app.handler("REFUNDS/payer", type="refund", decoder=lambda body: body.decode().upper(), declare=True, bind=["REFUNDS=refunds.>"], backoff=["1s"])
async def refund(text: str) -> None:
    note(f"refund: {text}")


async def main() -> None:
    async with app:
        while not (await app.health()).ready:
            await asyncio.sleep(0.1)
        await app.publish(b"sent", exchange="REFUNDS", key="refunds.new", id="f1", type="refund")
        await finished.wait()


asyncio.run(main())
Path("calls.txt").write_text("\n".join(sorted(calls)) + "\n")
