"""Consumes the queues of its arguments: orders, whose bodies are CLIENT/WAY/NUMBER, or batches of CLIENT.WAY, whose
bodies are ROLE/NUMBER. It prints when the last call for a message returns.
"""

import asyncio
import inspect
import os
import sys
from contextlib import closing, contextmanager, nullcontext
from dataclasses import dataclass
from functools import cache, partial

import clients
from holdfast_mq import App, Message, once, once_async
from sqlalchemy import create_engine, orm, text

app = App()
open_client = cache(lambda name: clients.CLIENTS[name]())
clients.set_up_django()
engine = create_engine(clients.url_for("pymysql" if clients.ON_MYSQL else "psycopg"))
PAYMENT = "INSERT INTO payments (order_id) VALUES ({})"


@dataclass
class Order:
    id: int


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def handle(body: str, message: Message) -> None:
    name, way, number = body.split("/")
    client = open_client(name)
    is_first = message.attempt == 1
    paid = []
    clients.once = partial(once, done_at_commit=way == "done_at_commit")
    clients.once_async = partial(once_async, done_at_commit=way == "done_at_commit")

    def pay(db, order):
        paid.append(order)
        if is_first and way == "fails_before_commit":
            raise TimeoutError
        if is_first and way == "publishes_inside":
            try:
                message.publish("receipt", queue="missing")
            except RuntimeError as error:
                if "add_to_outbox" in str(error):
                    say(f"the outbox is named for {name}")
                raise
        return client.execute(db, PAYMENT.format(order.id))

    billing = client.bill(Order(int(number)), message, pay)
    if inspect.isawaitable(billing):
        asyncio.run(billing)
    if paid and way in ("fails_after_commit", "done_at_commit", "sends_afterwards"):
        raise TimeoutError("the second half has failed")
    if way == "publishes_afterwards":
        message.publish("receipt", queue="missing" if is_first else "receipts")
    if way == "sends_afterwards":
        app.publish_blocking("receipt", queue="receipts")
    if not is_first:
        say(f"returned {body}")


@contextmanager
def transaction(client: str):
    """Gives what once takes, and a function that runs a statement."""
    if client == "django":
        from django.db import connection, transaction

        with transaction.atomic():
            yield connection, partial(clients.by_cursor, connection)
    elif client == "sqlalchemy":
        with orm.Session(engine) as session, session.begin():
            yield session, lambda statement: session.execute(text(statement))
    else:
        with closing(clients.connect()) as db:
            clients.by_cursor(db, "SAVEPOINT billing")  # begins the transaction
            yield db, partial(clients.by_cursor, db)
            db.commit()


@contextmanager
def savepoint(client: str, db, execute):
    if client == "driver":
        execute("SAVEPOINT one")
        try:
            yield
        except ValueError:
            execute("ROLLBACK TO SAVEPOINT one")
            raise
    else:
        with sys.modules["django.db.transaction"].atomic() if client == "django" else db.begin_nested():
            yield


declined = set()


def handle_batch(bodies: list[str], messages: list[Message]) -> list[Exception | None]:
    client, way = messages[0].queue.split(".")
    paid = []

    def bill(db, execute, message):
        role, number = message.id.split("/")
        if once(db, "billing", f"order {number}" if way == "ids_from_the_body" else message):
            if role == "bad" and way != "fails_after_commit" and message.id not in declined:
                declined.add(message.id)
                raise ValueError("declined")
            execute(PAYMENT.format(number))
            paid.append(message)

    errors = dict.fromkeys(messages)
    if way == "a_transaction_each":
        for message in messages:
            with transaction(client) as (db, execute):
                bill(db, execute, message)
    else:
        with transaction(client) as (db, execute):
            for message in messages:
                try:
                    with savepoint(client, db, execute) if way == "a_savepoint_each" else nullcontext():
                        bill(db, execute, message)
                except ValueError as error:
                    if way == "rolls_back":
                        raise
                    errors[message] = error
    if paid and way == "fails_after_commit":
        raise TimeoutError("the second half has failed")
    for body, error in zip(bodies, errors.values(), strict=True):
        if error is None:
            say(f"returned {body}")
    return list(errors.values())


for queue in sys.argv[1:]:
    if queue == "orders":
        app.handler(queue, backoff=["100ms"] * 4, concurrency=1)(handle)
    else:
        app.handler(queue, backoff=["100ms"] * 4, batch=3, batch_wait="500ms", prefetch=10)(handle_batch)
app.run()
