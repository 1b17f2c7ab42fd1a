"""Uses the inbox and the outbox with each driver that the examples leave out."""

import asyncio
import os
from dataclasses import make_dataclass
from datetime import UTC, datetime, timedelta, timezone  # noqa: F401 (for the sample)
from unittest import TestCase

import asyncpg
import psycopg
from holdfast_mq import (
    Message,
    add_to_outbox,
    add_to_outbox_async,
    once,
    once_async,
)
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import sessionmaker

URL = os.environ["DATABASE_URL"]
OPTIONS = {"ordering_key": 7, "headers": {"tenant": "acme"}, "not_before": datetime.now(UTC), "leave": False}
DISTINCT_IDS = ["a", "A", "é", "è", "x" * 200, "x" * 201, b"\xfe", b"\xff", Message(id="m1"), Message(id="m2")]
raises = TestCase().assertRaisesRegex


async def use(transaction, name):
    with raises(TypeError, "is async"):
        once(transaction, name, "1")
    assert [await once_async(transaction, name, "1") for _ in range(2)] == [True, False]
    for other in DISTINCT_IDS:
        assert await once_async(transaction, name, other)
    await add_to_outbox_async(transaction, "shop", name, b"\xff", **OPTIONS)


async def main():
    async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as connection:
        with raises(TypeError, "a pool"):
            await add_to_outbox_async(pool, "shop", "pool", {})
        with raises(asyncpg.PostgresError, "needs a transaction"):
            await once_async(connection, "asyncpg", "1")
        async with connection.transaction():
            await use(connection, "asyncpg")
    async with await psycopg.AsyncConnection.connect(URL) as connection:
        await use(connection, "psycopg-async")
    engine = create_async_engine("postgresql+asyncpg://", async_creator=lambda: asyncpg.connect(URL))
    async with AsyncSession(engine) as session, session.begin():
        await use(session, "sqlalchemy-async")
    await engine.dispose()


asyncio.run(main())
with psycopg.connect(URL, autocommit=True, cursor_factory=psycopg.ClientCursor, row_factory=psycopg.rows.dict_row) as db:
    with raises(psycopg.Error, "needs a transaction"):
        once(db, "psycopg", "1")
    with db.transaction():
        assert once(db, "psycopg", "1")
        add_to_outbox(db, "shop", "psycopg", b"\xff", **OPTIONS)

Session = sessionmaker(create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(URL)))
with Session.begin() as session:  # a savepoint keeps the transaction alive
    assert once(session, "savepoint", "1")
    with raises(Exception, "division by zero"), session.begin_nested():
        session.execute(text("SELECT 1 / 0"))
with Session.begin() as session:
    assert not once(session, "savepoint", "1")
order = make_dataclass("Order", ["id"])(1)
# sample: "reviews.due"
