"""Delivers one order for each argument CLIENT/FAULT/ID to a handler with an Inbox, until it is done or parked.

The fault hits the first attempt. A handler's steps are statements, and functions of its transaction and message.
"""

import asyncio
import inspect
import re
import sys
from contextlib import suppress

from clients import ON_MYSQL
from faults import FAULTS, rival, waiting
from holdfast_mq import App, Inbox, add_to_outbox, add_to_outbox_async, once, once_async
from holdfast_mq._testing import _loop_of_thread
from inbox_clients import open_client

DELETE = "DELETE FROM holdfast" + ("_" if ON_MYSQL else ".") + "inbox WHERE id = '{}'"


class Failure(Exception):
    pass


def fail(*_):
    raise Failure


def end(method):
    def step(db, _):
        if hasattr(db, "vendor") and method == "rollback":
            return db.set_rollback(True)
        return getattr(db, method, fail)()  # asyncpg has no such method

    return step


async def time_out(*_):
    asyncio.current_task().cancel()
    with suppress(asyncio.CancelledError):
        await asyncio.Event().wait()


def first_attempt(name, pay, record):
    """Returns groups of steps, each with whether the handler catches its error."""
    if fault := FAULTS.get(name.removeprefix("caught_").removeprefix("early_")):
        groups = [([pay], False), (fault[0](), name.startswith("caught_"))]
        return groups[::-1] if "early_" in name else groups
    return {
        "helper_commits": [([pay], False), ([end("commit")], True), ([fail], False)],
        "helper_rolls_back": [([pay], False), ([end("rollback")], True)],
        "helper_begins_again": [([pay], False), ([end("rollback"), pay, end("commit")], True)],
        "publishes": [([pay, lambda _, message: message.publish("receipt", queue="mail")], False)],
        "calls_once": [([lambda db, message: record(db, "billing", message)], False)],
        "deletes_record": [([pay, lambda db, message: DELETE.format(message.id)], False)],
        "sends_commit": [([pay, "COMMIT"], False)],
        "sends_rollback": [([pay, "ROLLBACK", pay], False)],
        "caught_timeout": [([time_out], False)],
    }.get(name, [([pay], False)])


def new_app(client, name, hits):
    def groups(order, message):
        pay = f"INSERT INTO payments (order_id) VALUES ({order['id']})"
        return first_attempt(name, pay, once_async if client.is_async else once) if message.attempt == 1 else [([pay], False)]

    def note(error, is_caught):
        hits.append(error)
        if not is_caught:
            raise error

    def handle(db, order: dict, message):
        add_to_outbox(db, "payments", "payments.made", order, ordering_key=order["id"])
        for steps, is_caught in groups(order, message):
            try:
                for step in steps:
                    if isinstance(statement := step(db, message) if callable(step) else step, str):
                        client.execute(db, statement)
            except Exception as error:  # noqa: BLE001 (each driver has its own classes)
                note(error, is_caught)
        return Failure() if name == "returns_error" and message.attempt == 1 else None

    async def handle_async(db, order: dict, message):
        await add_to_outbox_async(db, "payments", "payments.made", order, ordering_key=order["id"])
        for steps, is_caught in groups(order, message):
            try:
                for step in steps:
                    result = step(db, message) if callable(step) else step
                    if inspect.isawaitable(result := client.execute(db, result) if isinstance(result, str) else result):
                        await result
            except Exception as error:  # noqa: BLE001
                note(error, is_caught)
        return Failure() if name == "returns_error" and message.attempt == 1 else None

    app = App()
    from_body = (lambda order: order["id"]) if name == "id_from_body" else None
    app.handler("orders", inbox=Inbox("billing", client.database), inbox_id=from_body)(handle_async if client.is_async else handle)
    return app


def deliver(client, argument, name, order_id):
    hits = []
    app = new_app(client, name, hits)
    left = 2 if name in ("repeat", "id_from_body") else 1
    for attempt in range(1, 5):
        result = app.test("orders", {"id": order_id}, id=f"order-{order_id}" + "'" * attempt * (name == "id_from_body"), attempt=attempt)
        client.after_message()  # app.test would leave Django's hook out
        while waiting:
            waiting.pop().result()
        rival.connection.rollback()
        if result.verdict == "park":
            print("parked", argument, flush=True)
            return
        left -= result.verdict == "done"
        if not left:
            break
    else:
        raise result.error
    _, words = FAULTS.get(name.removeprefix("caught_").removeprefix("early_"), (None, {"publishes": "add_to_outbox", "calls_once": "remove"}.get(name)))
    assert not words or re.search(words, repr(hits[0]), re.IGNORECASE), hits


def deliver_in_test(client, order_id):
    """In a test's transaction, a failure undoes only its own call, and a duplicate is skipped."""
    hits = []
    app = new_app(client, "error", hits)
    run = _loop_of_thread().run_until_complete
    outer = client.outer()
    transaction = run(outer.__aenter__()) if client.is_async else outer.__enter__()
    results = [app.test("orders", {"id": order_id}, id=f"order-{order_id}", attempt=attempt, transaction=transaction) for attempt in (1, 2, 1)]
    assert [result.verdict for result in results] == ["retry", "done", "done"], results
    assert hits == [results[0].error], hits
    run(outer.__aexit__(None, None, None)) if client.is_async else outer.__exit__(None, None, None)


for argument in sys.argv[1:]:
    print(argument, flush=True)
    client_name, fault, order_id = argument.split("/")
    if fault == "in_test":
        deliver_in_test(open_client(client_name), int(order_id))
    elif fault != "caught_timeout" or open_client(client_name).is_async:
        deliver(open_client(client_name), argument, fault, int(order_id))
    else:  # a thread sees no timeout
        deliver(open_client(client_name), argument, "commit", int(order_id))
