"""These need the binary, but no broker and no library. test/packages has the rest."""

import asyncio
import json
import sys
import threading
import unittest
from datetime import timedelta
from types import SimpleNamespace
from typing import TYPE_CHECKING
from unittest.mock import AsyncMock

import holdfast_mq as mq
from holdfast_mq._call import Call
from holdfast_mq._protocol import verdict_line

if TYPE_CHECKING:
    from holdfast_mq import Message


def app_with(function, **settings):
    app = mq.App()
    app.handler("q", **settings)(function)
    return app


def raising(error):
    def handle(_body, message):
        message.publish("never", queue="out")
        raise error

    return app_with(handle).test("q", {})


def run_batch(function, *bodies):
    app = app_with(function, batch=9)
    call = Call(app._queues["q"], app._hooks, [mq.Message(body=body) for body in bodies])
    return [result.verdict for result in asyncio.run(call.run())]


class AppTest(unittest.TestCase):
    def test_exceptions_are_verdicts_and_cancel_what_was_published(self):
        for kind in (mq.Retry, mq.Busy, mq.Outage, mq.Hold, mq.Park, mq.Malformed, mq.Discard):
            result = raising(kind("why"))
            self.assertEqual((result.verdict, result.published), (kind.__name__.lower(), []))
        for error in (ValueError(), SystemExit(0), StopIteration(), asyncio.CancelledError()):
            self.assertEqual(raising(error).verdict, "retry")

    def test_an_error_becomes_data(self):
        error = mq.Busy("slow down", after=timedelta(minutes=1), group="mail")
        error.__cause__ = KeyError("x")
        error.__cause__.__cause__ = error
        line = json.loads(verdict_line("A", raising(error)))
        self.assertEqual((line["after"], line["group"]), (60, "mail"))
        self.assertEqual(line["exception"]["cause"]["type"], "KeyError")
        self.assertEqual(line["exception"]["frames"][0]["source"], "raise error")

    def test_an_unprintable_error_has_a_verdict(self):
        class Unprintable(Exception):
            __str__ = None

        self.assertEqual(json.loads(verdict_line("A", raising(Unprintable())))["verdict"], "retry")

    def test_the_annotation_decides_what_is_malformed(self):
        for annotation, body, verdict in (
            (bytes, b"\xff", "done"),
            (str, b"\xff", "malformed"),
            ("dict", b"{}", "done"),
            (dict, b"[]", "malformed"),
            (object, b"{", "malformed"),
        ):

            def handle(body):
                return body

            handle.__annotations__["body"] = annotation
            self.assertEqual(app_with(handle).test("q", body).verdict, verdict, annotation)

    def test_only_the_type_of_the_body_must_be_imported(self):
        def handle(body: dict, message: Message) -> None: ...

        def handle_unknown(body: dict[str, Message]) -> None: ...

        def around(message: Message):
            yield

        app = app_with(handle)
        app.use(around)
        self.assertEqual([app.test("q", body).verdict for body in ({}, [])], ["done", "malformed"])
        self.assertRaises(NameError, app_with, handle_unknown)

    def test_work_that_was_not_awaited_is_no_success(self):
        work = asyncio.sleep(0)
        self.addCleanup(work.close)
        self.assertIsInstance(app_with(lambda _: work).test("q", 1).error, TypeError)

    def test_a_handler_publishes_and_replies_only_while_it_runs(self):
        seen = []

        async def handle(body, message):
            seen.append(message)
            message.publish(body, exchange="shop", ordering_key=7)
            return [message.attempt]

        result = app_with(handle, request=True).test("q", {"a": 1}, attempt=3)
        self.assertEqual([(p.body, p.ordering_key) for p in result.published], [(b'{"a":1}', "7")])
        self.assertEqual(result.reply, b"[3]")
        self.assertRaises(RuntimeError, seen[0].publish, 1, queue="late")

    def test_an_event_may_have_no_subscriber(self):
        def handle(body, message):
            message.publish(body, exchange="shop")
            message.publish(body, exchange="shop", mandatory=False)

        line = json.loads(verdict_line("A", app_with(handle).test("q", {})))
        self.assertEqual([p["mandatory"] for p in line["publish"]], [True, False])

    def test_the_inbox_parks_a_message_without_an_id(self):
        result = app_with(lambda _, message: mq.once(None, "billing", message)).test("q", {}, id="")
        self.assertEqual(result.verdict, "park")

    def test_the_inbox_refuses_a_pool(self) -> None:
        with self.assertRaisesRegex(TypeError, "a pool"):
            asyncio.run(mq.once_async(SimpleNamespace(acquire=None, fetchval=AsyncMock()), "billing", "1"))

    def test_the_outbox_refuses_a_statement_that_nobody_would_await(self) -> None:
        with self.assertRaisesRegex(TypeError, "is async"):
            mq.add_to_outbox(SimpleNamespace(execute=AsyncMock(), scalar=AsyncMock()), "shop", "order.placed", {})

    def test_a_batch_has_a_verdict_for_each_message(self):
        self.assertEqual(run_batch(lambda _: [None, mq.Park(), mq.Hold], b"1", b"{", b"2", b"3"), ["done", "malformed", "park", "hold"])
        self.assertEqual(run_batch(lambda _: [None], b"1", b"2"), ["retry", "retry"])
        self.assertEqual(run_batch(sys.exit, b"{"), ["malformed"])

    def test_cleanup_runs_in_the_handlers_thread_and_changes_no_verdict(self):
        threads = []
        app = app_with(lambda _: threads.append(threading.current_thread()))
        app.after_message(lambda: 1 / 0)
        app.after_message(lambda: threads.append(threading.current_thread()))
        with self.assertLogs("holdfast_mq") as logs:
            for _ in range(2):
                self.assertEqual(asyncio.run(app.test_async("q", 1)).verdict, "done")
        self.assertEqual(len(logs.records), 1)
        self.assertEqual(threads, [threads[0]] * 4)
        self.assertIsNot(threads[0], threading.current_thread())

    def test_mistakes_show_at_registration(self):
        def message_first(message: mq.Message):
            return message

        for function in (lambda: 0, lambda a, b, c: 0, message_first):
            self.assertRaises(TypeError, app_with, function)
        self.assertRaises(ValueError, app_with(lambda _: 0).handler("q"), lambda _: 0)
