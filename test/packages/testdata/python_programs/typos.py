"""Strict mypy fails if a line that is marked has no such error."""

from datetime import timedelta
from uuid import uuid4

from holdfast_mq import App, Message, add_to_outbox, atomic_session
from sqlalchemy import create_engine
from sqlalchemy.ext.asyncio import async_sessionmaker

app = App(listen=None, grace=timedelta(seconds=5))
app.handler("a", ladder=[], bind=["shop=#"], rate=5, decoder=bytes.decode)
app.handler("a", ladder=["1s", timedelta(minutes=1)])
app.publish_blocking("", queue="a", id=uuid4(), ordering_key=uuid4(), correlation_id=7, headers={"count": 1, "tenant": None})
Message().publish("", queue="a", id=uuid4(), ordering_key=uuid4(), headers={"count": 1.5}, declare=True, exact=True)

app.publish_blocking("", queue="a", excat=True)  # type: ignore[call-arg]
Message().publish("", queue="a", queue_arg="x-max-priority=5")  # type: ignore[arg-type]
App(lisen="127.0.0.1:0")  # type: ignore[call-arg]
app.handler("a", concurency=4)  # type: ignore[call-arg]
app.handler("a", timeout=30)  # type: ignore[arg-type]
app.handler("a", bind="shop=#")  # type: ignore[arg-type]
app.publish_blocking("", queue="a", delay=5)  # type: ignore[call-arg]
add_to_outbox(None, "shop", "key", "", mandatory=False)  # type: ignore[call-arg]
assert app.test("a", "").verdict != "parked"  # type: ignore[comparison-overlap]
with atomic_session(create_engine("")) as session:
    session.comit()  # type: ignore[attr-defined]


async def forgets_await() -> None:
    async with atomic_session(async_sessionmaker()) as session:
        session.commit()  # type: ignore[unused-coroutine]
