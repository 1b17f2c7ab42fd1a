"""Gives one id to two queues through each client, and then to two types. The first argument is the stage:

- kept: nothing is declared. It prints the errors, whose commands the test runs.
- declared: the queue mail does different work than orders, and the queue renamed does the same.
"""

import inspect
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from clients import CLIENTS, connect
from holdfast_mq import App, Message, once

PAY = "INSERT INTO payments (order_id) VALUES ({})"
DECLARED = sys.argv[1] == "declared"


@dataclass
class Order:
    id: int


def deliver(app, queue, order_id, kept="", **fields):
    result = app.test(queue, {"id": order_id}, **{"id": f"order-{order_id}", **fields})
    assert result.verdict == ("hold" if kept else "done"), (queue, fields, result)
    if kept:
        assert kept in str(result.error) and str(result.error).endswith("need a replay"), result
        print(result.error)


def use(name, client, order_id):
    def pay(db, order):
        return client.execute(db, PAY.format(order.id))

    def handle(order: dict, message):
        client.bill(Order(**order), message, pay)

    async def handle_async(order: dict, message):
        await client.bill(Order(**order), message, pay)

    app = App()
    for queue in ("orders", "mail", "renamed"):
        app.handler(queue)(handle_async if inspect.iscoroutinefunction(client.bill) else handle)
    kind = "é(1);'"
    for turn, (first, second) in enumerate([("orders", "mail"), ("mail", "orders")]):
        number = 2 * order_id + turn
        for _ in range(2):
            deliver(app, first, number, type=kind)
            kept = f"""from queue '{first}', type 'é(1);'"'"'', and now from queue '{second}'"""
            deliver(app, second, number, "" if DECLARED else kept, type=kind)
    deliver(app, "renamed", 2 * order_id, "" if DECLARED else "--queue 'orders' --queue 'renamed'`", type=kind)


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
        try:
            once(connection, "billing", message_id)
        finally:
            connection.db.commit()

    app = App()
    app.handler("events")(lambda order, _: record(str(order["id"])))
    app.handler("threads")(lambda _, message: ThreadPoolExecutor().submit(record, message).result())
    app.handler("batches", batch=10)(lambda orders, _: record(str(orders[0]["id"])))
    deliver(app, "events", 900, key="paid")
    deliver(app, "events", 900, key="events")
    deliver(app, "events", 900, "--queue 'events' --type 'paid' --type 'refunded'`", key="refunded")
    deliver(app, "threads", 900, "queue 'threads'", id="900")
    deliver(app, "batches", 900, "queue 'batches'")
    record("901")  # outside a handler
    deliver(app, "events", 901, type="shipped")
    connection.statements = 0
    deliver(app, "events", 902, type="a\0b")
    deliver(app, "events", 903, type="é" * 513)
    deliver(app, "events", 903)
    assert connection.statements == 3, connection.statements


def read_after_once():
    """A handler that locks a row and then reads others counts on seeing what was committed until then."""
    db, rival = connect(), connect()
    for queue, is_new in [("orders", True), ("orders", False), ("mail", True), ("renamed", False)]:
        assert once(db, "billing", Message(id="snapshot", queue=queue)) == is_new
    rival.cursor().execute("INSERT INTO payments (order_id) VALUES (-1)")
    rival.commit()
    cursor = db.cursor()
    cursor.execute("SELECT count(*) FROM payments WHERE order_id = -1")
    assert cursor.fetchone()[0] == 1
    cursor.execute("DELETE FROM payments WHERE order_id = -1")
    db.commit()


for order_id, name in enumerate(sys.argv[2:], 1):
    print(name, flush=True)
    use(name, CLIENTS[name](), order_id)
if DECLARED:
    read_after_once()
else:
    use_ids_from_the_body()
