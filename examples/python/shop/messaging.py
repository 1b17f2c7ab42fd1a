"""The app, and what all its handlers share."""

import logging
import os
import time
from collections.abc import Iterator

from holdfast_mq import App, Message, Parked
from pydantic import BaseModel
from sqlalchemy import text

from .database import engine

EXCHANGE = os.environ.get("SHOP_EXCHANGE", "shop")  # a topic on Kafka, and a stream on JetStream
QUEUE = f"{EXCHANGE}/orders"

log = logging.getLogger("shop")
app = App(store={"url": os.environ["DATABASE_URL"], "prune": "billing"})  # it also runs the relay
app.on_stop(engine.dispose)


class Order(BaseModel):
    id: int
    amount: int

    @property
    def key(self) -> str:
        return f"{EXCHANGE}.{self.id}"


@app.health_check
async def ask_database() -> None:
    async with engine.connect() as connection:
        await connection.execute(text("SELECT 1"))


@app.use
def log_duration(message: Message) -> Iterator[None]:
    start = time.monotonic()
    try:
        yield
    finally:
        log.info("%s took %.3f s", message.type, time.monotonic() - start)


@app.on_parked
def tell_support(parked: Parked) -> None:
    log.warning("%s needs a person: %s", parked.message.id, parked.reason)
