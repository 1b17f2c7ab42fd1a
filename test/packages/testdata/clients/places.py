"""Gives one id to two queues through each client, and then to two types."""

import inspect
import logging
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from clients import CLIENTS, connect
from holdfast_mq import App, Message, once

PAY = "INSERT INTO payments (order_id) VALUES ({})"
warnings = []


class Collector(logging.Handler):
    def emit(self, record):
        if "two places" in record.getMessage():
            warnings.append(record.getMessage())


logging.getLogger("holdfast_mq").addHandler(Collector())


@dataclass
class Order:
    id: int


def deliver(app, queue, order_id, warning="", **fields):
    warnings.clear()
    result = app.test(queue, {"id": order_id}, **{"id": f"order-{order_id}", **fields})
    if result.error:
        raise result.error
    assert [warning in text for text in warnings] == ([True] if warning else []), (queue, fields, warnings)


def use(name, client, order_id):
    def pay(db, order):
        return client.execute(db, PAY.format(order.id))

    def handle(order: dict, message):
        client.bill(Order(**order), message, pay)

    async def handle_async(order: dict, message):
        await client.bill(Order(**order), message, pay)

    app = App()
    for queue in ("orders", name):
        app.handler(queue)(handle_async if inspect.iscoroutinefunction(client.bill) else handle)
    deliver(app, "orders", order_id, type="é(1);")
    deliver(app, "orders", order_id, type="é(1);")
    places = "; ".join(f"queue '{queue}', type 'é(1);'" for queue in sorted(["orders", name]))
    deliver(app, name, order_id, places, type="é(1);")
    deliver(app, name, order_id, type="é(1);")


class Counting:
    """A connection that counts its statements."""

    def __init__(self):
        self.db = connect()
        self.statements = 0

    def cursor(self):
        self.statements += 1
        return self.db.cursor()


def use_ids_from_the_body():
    connection = Counting()

    def record(message_id):
        once(connection, "billing", message_id)
        connection.db.commit()

    app = App()
    app.handler("events")(lambda order, _: record(str(order["id"])))
    app.handler("threads")(lambda _, message: ThreadPoolExecutor().submit(record, message).result())
    app.handler("batches", batch=10)(lambda orders, _: record(str(orders[0]["id"])))
    deliver(app, "events", 900, key="paid")
    deliver(app, "events", 900, key="events")
    deliver(app, "events", 900, "type 'paid'; queue 'events', type 'refunded'", key="refunded")
    deliver(app, "threads", 900, "queue 'threads'", id="900")
    deliver(app, "batches", 900, "queue 'batches'")
    record("901")  # outside a handler
    deliver(app, "events", 901, type="shipped")
    connection.statements = 0
    deliver(app, "events", 902, type="a\0b")
    deliver(app, "events", 903, type="é" * 513)
    assert connection.statements == 2, connection.statements


def read_after_once():
    """A handler that locks a row and then reads others counts on seeing what was committed until then."""
    db, rival = connect(), connect()
    for _ in range(2):  # as a new message, and as its duplicate
        once(db, "snapshot", Message(id="1", queue="orders"))
    rival.cursor().execute("INSERT INTO payments (order_id) VALUES (-1)")
    rival.commit()
    cursor = db.cursor()
    cursor.execute("SELECT count(*) FROM payments WHERE order_id = -1")
    assert cursor.fetchone()[0] == 1
    cursor.execute("DELETE FROM payments WHERE order_id = -1")
    db.commit()


for order_id, name in enumerate(sys.argv[1:], 1):
    print(name, flush=True)
    use(name, CLIENTS[name](), order_id)
use_ids_from_the_body()
read_after_once()
