"""What a whole service uses: middleware, types of message, recording and the log. These need the binary, but no broker and no library."""

import asyncio
import contextlib
import contextvars
import dataclasses
import enum
import gzip
import json
import threading
import unittest
from decimal import Decimal
from unittest.mock import patch
from urllib.error import HTTPError

import holdfast_mq as mq
from holdfast_mq._call import Call
from holdfast_mq._protocol import verdict_line

from .test_app import app_with, raising


def line_for(error):
    return json.loads(verdict_line("A", raising(error)))


def in_both_styles(function):
    async def as_async(body, message):
        return function(body, message)

    return [app_with(function), app_with(as_async)]


def fail(body, message):
    message.publish("of the failed handler", queue="out")
    raise getattr(mq, body[0], KeyError)("secret")


def new_call(app, body):
    return Call(app._queues["q"], app._hooks, [mq.Message(queue="q", body=json.dumps(body).encode())])


def consume(app, *body):
    call = new_call(app, body)
    call.log_failures(asyncio.run(call.run()), lambda request: request.deliver(json.loads(request.line)))


class MiddlewareTest(unittest.TestCase):
    def test_the_first_is_outermost_and_can_change_the_verdict(self):
        async def outer(_message):
            try:
                yield
            except ConnectionError as error:
                raise mq.Outage from error

        def inner(_message):
            try:
                yield
            except KeyError as error:
                raise ConnectionError from error

        for app in in_both_styles(fail):
            app.use(outer)
            app.use(inner)
            self.assertEqual(app.test("q", ["bug"]).verdict, "outage")

    def test_a_failed_commit_is_no_success(self):
        def commit(_message):
            yield
            raise OSError

        for app in in_both_styles(lambda body, message: message.publish(body, queue="out")):
            app.use(commit)
            result = app.test("q", 1)
            self.assertEqual((result.verdict, result.published), ("retry", []))

    def test_it_cannot_hide_an_error_from_the_binary_or_from_outer_middleware(self):
        committed = []

        def commit(_message):
            yield
            committed.append(True)

        def divert(message):
            try:
                yield
            except KeyError:
                message.publish("diverted", queue="out")

        async def divert_async(_message):
            with contextlib.suppress(KeyError):
                yield

        for hide in (divert, divert_async, lambda _: contextlib.suppress(KeyError)):
            for app in in_both_styles(fail):
                app.use(commit)
                app.use(hide)
                result = app.test("q", ["bug"])
                self.assertEqual((result.verdict, type(result.error), result.published, committed), ("retry", KeyError, [], []))

    def test_it_can_drop_a_message_on_purpose(self):
        def drop(_message):
            try:
                yield
            except KeyError as error:
                raise mq.Discard from error

        for app in in_both_styles(fail):
            app.use(drop)
            self.assertEqual(app.test("q", ["bug"]).verdict, "discard")

    def test_one_that_never_yields_is_no_success(self):
        def skip(_message):
            yield from ()

        for middleware in (skip, lambda _: None):
            for app in in_both_styles(lambda _body, _message: None):
                app.use(middleware)
                self.assertEqual(app.test("q", 1).verdict, "retry")

    def test_it_runs_in_the_handlers_thread_and_gets_a_whole_batch(self):
        seen = []
        app = app_with(lambda _, messages: seen.append((threading.get_ident(), messages)), batch=2)

        @app.use
        def note(messages):
            seen.append((threading.get_ident(), messages))
            yield

        asyncio.run(app.test_async("q", 1))
        self.assertEqual(seen[0], seen[1])

    def test_other_shapes_are_refused(self):
        for function in (asyncio.sleep, lambda _message, _next: None):
            self.assertRaises(TypeError, mq.App().use, function)


class RoutingTest(unittest.TestCase):
    def test_each_type_has_its_handler_and_an_unknown_one_is_parked(self):
        app = app_with(lambda _: "A", type="a")
        app.handler("q", type="b", request=True)(lambda _: "B")
        self.assertEqual([app.test("q", 1, type="a", key="b").reply, app.test("q", 1, key="b").reply], [b"A", b"B"])
        self.assertEqual(app_with(lambda _: "A", type="a").test("q", b"\xff", type="c").verdict, "park")
        app.handler("q")(lambda _: "rest")
        self.assertEqual(app.test("q", 1, type="c").reply, b"rest")

    def test_handlers_of_a_queue_must_agree(self):
        app = app_with(lambda _: None, type="a", concurrency=2)
        for settings in ({"type": "a"}, {"type": "b", "concurrency": 3}, {"batch": 5}):
            self.assertRaises(ValueError, app.handler("q", **settings), lambda _: None)

    def test_a_decoders_error_means_malformed_unless_its_server_is_away(self):
        def ask_registry(_body):
            raise ConnectionRefusedError

        app = app_with(lambda body: [repr(body)], decoder=gzip.decompress, request=True)
        self.assertEqual(app.test("q", gzip.compress(b"x")).reply, b'["b\'x\'"]')
        self.assertEqual(app.test("q", b"", tombstone=True).reply, b'["None"]')
        self.assertEqual(app_with(lambda _: None, decoder=gzip.decompress).test("q", b"plain").verdict, "malformed")
        self.assertEqual(app_with(lambda _: None, decoder=ask_registry).test("q", 1).verdict, "retry")

    def test_a_parameter_keeps_its_own_default(self):
        self.assertEqual(app_with(lambda _, dry_run=False: [dry_run], request=True).test("q", 1).reply, b"[false]")
        self.assertEqual(app_with(lambda _, message=None: message.queue, request=True).test("q", 1).reply, b"q")


class EvidenceTest(unittest.TestCase):
    def test_a_verdict_in_a_group_counts_but_hides_no_error(self):
        for members, verdict in (([KeyError(), ExceptionGroup("", [mq.Outage()])], "outage"), ([mq.Park()], "park"), ([mq.Discard(), KeyError()], "retry")):
            self.assertEqual(line_for(ExceptionGroup("", members))["verdict"], verdict)
        self.assertEqual(line_for(ExceptionGroup("", [mq.Busy(after=1), mq.Busy(after=9)]))["after"], 9)

    def test_an_http_status_is_passed_on_unless_the_handler_has_decided(self):
        for error, facts in ((RuntimeError(), {"status": 429, "retry_after": "7"}), (mq.Retry(), None)):
            error.__cause__ = HTTPError("", 429, "", {"Retry-After": "7"}, None)
            self.assertEqual(line_for(error).get("http"), facts)

    def test_stripe_has_its_status_in_the_error(self):
        for name in "Retry-After", "retry-after":
            error = RuntimeError()
            error.http_status = 429
            error.headers = {name: "7"}
            self.assertEqual(line_for(error).get("http"), {"status": 429, "retry_after": "7"})

    def test_busy_takes_a_date(self):
        with patch("time.time", return_value=0):
            self.assertEqual(mq.Busy(after="Thu, 01 Jan 1970 00:01:00 GMT").after, 60)

    def test_a_timeout_in_a_hook_keeps_the_verdict(self):
        async def succeed(_body):
            return None

        app = app_with(succeed)
        call = new_call(app, 1)

        @app.after_message
        async def hang():
            asyncio.get_running_loop().call_soon(call.interrupt, asyncio.current_task())
            await asyncio.Event().wait()

        self.assertEqual(asyncio.run(call.run())[0].verdict, "done")


class LogTest(unittest.TestCase):
    def test_each_different_failure_is_logged_once_a_minute(self):
        app = app_with(fail)
        with self.assertLogs("holdfast_mq") as logs, patch("holdfast_mq._log.time") as clock:
            clock.monotonic.return_value = 0
            for kind in ("bug", "bug", "Discard", "Busy", "bug", "bug"):
                consume(app, kind)
            clock.monotonic.return_value = 60
            consume(app, "bug")
        self.assertEqual([(r.levelname, r.exc_info[0]) for r in logs.records], [("ERROR", KeyError), ("WARNING", mq.Busy), ("ERROR", KeyError)])
        self.assertIn("2 earlier failures", logs.output[-1])

    def test_ever_new_failures_have_a_limit(self):
        app = app_with(lambda _: type("New", (Exception,), {}))
        with self.assertLogs("holdfast_mq") as logs, patch("holdfast_mq._log.time") as clock:
            clock.monotonic.return_value = 0
            for _ in range(30):
                consume(app)
        self.assertEqual(len(logs.records), 20)

    def test_a_queue_with_secrets_logs_only_the_type(self):
        with self.assertLogs("holdfast_mq") as logs:
            consume(app_with(fail, sensitive_keys=["*"]), "bug")
        self.assertEqual(logs.output, ["ERROR:holdfast_mq:a message of q has failed on attempt 1 with KeyError"])


class TestingTest(unittest.TestCase):
    def test_what_a_handler_has_sent_at_once_is_recorded_even_if_it_fails(self):
        def handle(body):
            app.publish_blocking(body, queue="out")
            raise mq.Park

        app = app_with(handle)
        for result in (app.test("q", 1), asyncio.run(app.test_async("q", 1))):
            self.assertEqual([p.body for p in result.published], [b"1"])

    def test_a_recording_app_starts_without_the_binary(self):
        async def serve():
            async with app:
                return await app.publish(1, queue="out")

        app = app_with(lambda _: None)
        with app.recording() as published:
            sent = contextvars.Context().run(asyncio.run, serve())
            self.assertRaises(TypeError, app.publish_blocking, 1, queue="out", delay=5)
            self.assertRaises(ValueError, app.publish_blocking, 1, queue="out", timeout=0)
        self.assertEqual([p.id for p in published], [sent])

    def test_tests_share_a_loop(self):
        loops = []

        async def handle(_body):
            loops.append(asyncio.get_running_loop())

        app_with(handle).test("q", 1)
        app_with(handle).test("q", 1)
        self.assertIs(*loops)

    def test_decimals_and_enums_are_sent(self):
        price = dataclasses.make_dataclass("Price", ["amount", "currency"])(Decimal("1.10"), enum.Enum("Currency", {"EUR": "eur"}).EUR)
        self.assertEqual(app_with(lambda _: price, request=True).test("q", 1).reply, b'{"amount":"1.10","currency":"eur"}')
