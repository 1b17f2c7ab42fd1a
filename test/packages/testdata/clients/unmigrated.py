"""Gives a message to each client. The first argument is the verdict that it must get."""

import inspect
import sys
from dataclasses import dataclass

from clients import CLIENTS, ON_MYSQL, connect
from holdfast_mq import App, once

WANT = sys.argv[1]


@dataclass
class Order:
    id: int


def use(name, client, order_id):
    def pay(db, order):
        return client.execute(db, f"INSERT INTO payments (order_id) VALUES ({order.id})")

    def handle(order: dict, message):
        client.bill(Order(**order), message, pay)

    async def handle_async(order: dict, message):
        await client.bill(Order(**order), message, pay)

    app = App()
    app.handler("orders")(handle_async if inspect.iscoroutinefunction(client.bill) else handle)
    result = app.test("orders", {"id": order_id}, id=f"order-{order_id}")
    assert result.verdict == WANT, (name, result)
    assert result.error is None or "run holdfast migrate" in str(result.error), (name, result)


def use_an_id_that_no_function_takes():
    """PostgreSQL misses the function then too, but only this message is at fault."""
    app = App()
    app.handler("orders")(lambda _: once(connect(), "billing", 2**70))
    result = app.test("orders", {})
    assert result.verdict == "retry", result
    assert "does not exist" in str(result.error), result


for order_id, name in enumerate(sys.argv[2:]):
    use(name, CLIENTS[name](), order_id)
if WANT == "done" and not ON_MYSQL:
    use_an_id_that_no_function_takes()
