"""Delivers one order for each argument CLIENT/FAULT/ID, until it is done. The fault hits the first attempt, just before the commit, or if early before the payment."""

import inspect
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import cache

from clients import CLIENTS, ON_MYSQL, connect
from holdfast_mq import App

LOCK = "UPDATE locks SET n = n + 1 WHERE id = {}"
OTHERS = (
    "SELECT id FROM information_schema.processlist WHERE db = database() AND user = substring_index(user(), '@', 1) AND id <> connection_id()"
    if ON_MYSQL
    else "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND application_name <> 'judge' AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
)
rival = connect().cursor()


@dataclass
class Order:
    id: int


# A fault yields the client's statements, of which the last one fails. So it serves async clients too.
def error():
    yield "INSERT INTO locks VALUES (1, 0)"


def lock_timeout():
    rival.execute(LOCK.format(1))
    yield "SELECT id FROM locks WHERE id = 1 FOR UPDATE NOWAIT"


def deadlock():
    """The client loses: on MySQL because its rival has written more, and on PostgreSQL because its timer is shorter."""
    yield LOCK.format(1)
    if not ON_MYSQL:
        rival.execute("SET LOCAL deadlock_timeout = '1min'")
    rival.execute("UPDATE locks SET n = n + 1 WHERE id >= 100")
    rival.execute(LOCK.format(2))
    waiting.append(threads.submit(lambda: (rival.execute(LOCK.format(1)), rival.connection.rollback())))
    if not ON_MYSQL:
        yield "SELECT await_rival()"
    yield LOCK.format(2)


def others():
    rival.connection.rollback()  # PostgreSQL keeps the list for a transaction
    rival.execute(OTHERS)
    return [row[0] for row in rival.fetchall()]


def kill():
    for other in others():
        with suppress(Exception):  # it may have left
            rival.execute(f"KILL {other}" if ON_MYSQL else f"SELECT pg_terminate_backend({other})")
    while others():
        pass
    yield "SELECT 1"


threads = ThreadPoolExecutor()
waiting = []
FAULTS = {
    "error": (error, "duplicate"),
    "lock_timeout": (lock_timeout, "lock wait timeout|NOWAIT is set|could not obtain lock"),
    "deadlock": (deadlock, "deadlock|SAVEPOINT .* does not exist"),
    "kill": (kill, "connection|gone away"),
}


def deliver(client, name, order_id):
    fault, words = FAULTS.get(name.removeprefix("caught_").removeprefix("early_"), (None, ""))
    hits = []

    def steps(order):
        payment = [f"INSERT INTO payments (order_id) VALUES ({order.id})"]
        failure = fault() if fault and not hits else []
        return (failure, payment) if "early_" in name else (payment, failure)

    def note(error):
        hits.append(error)
        if not name.startswith("caught_") or len(hits) > 1:
            raise error

    def pay(db, order):
        for step in steps(order):
            try:
                for statement in step:
                    client.execute(db, statement)
            except Exception as error:  # noqa: BLE001 (each driver has its own classes)
                note(error)

    async def pay_async(db, order):
        for step in steps(order):
            try:
                for statement in step:
                    await client.execute(db, statement)
            except Exception as error:  # noqa: BLE001
                note(error)

    def handle(order: dict, message):
        try:
            client.bill(Order(**order), message, pay)
        finally:
            client.after_message()  # app.test would leave Django's hook out

    async def handle_async(order: dict, message):
        await client.bill(Order(**order), message, pay_async)

    app = App()
    app.handler("orders")(handle_async if inspect.iscoroutinefunction(client.bill) else handle)
    left = 2 if name == "repeat" else 1
    for _ in range(5):
        result = app.test("orders", {"id": order_id}, id=f"order-{order_id}")
        while waiting:
            waiting.pop().result()
        rival.connection.rollback()
        if result.error and not hits:
            raise result.error
        left -= result.verdict == "done"
        if not left:
            break
    else:
        raise result.error
    assert not fault or re.search(words, repr(hits[0]), re.IGNORECASE), hits


if __name__ == "__main__":
    open_client = cache(lambda name: CLIENTS[name]())
    for argument in sys.argv[1:]:
        print(argument, flush=True)
        name, fault, order_id = argument.split("/")
        deliver(open_client(name), fault, int(order_id))
