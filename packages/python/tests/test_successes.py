"""Nothing counts as done or as confirmed unless it is, and no two messages share an id. These need no library."""

import asyncio
import json
import logging
import os
import sys
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import TestCase, mock

import holdfast_mq as mq
from holdfast_mq._publishing import confirmed_id, publication_with_id, send_request
from holdfast_mq._requests import PendingRequests

Line = dict[str, Any]


def call(queue: str, *bodies: str) -> Line:
    messages = [{"id": f"{queue} {i}", "message_id": f"m{i}", "body": b64encode(body.encode()).decode()} for i, body in enumerate(bodies)]
    return {"queue": queue, "messages": messages}


def fail(error: BaseException, *_: object) -> None:
    raise error


def both_kinds(function: Callable[[Any, Any], object]) -> list[Callable[..., object]]:
    def plain(body: Any, message: Any) -> object:
        return function(body, message)

    async def awaited(body: Any, message: Any) -> object:
        return function(body, message)

    return [plain, awaited]


class WithBinary(TestCase):
    def setUp(self) -> None:
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.heard_file = Path(folder.name, "heard")
        binary = Path(folder.name, "holdfast")
        binary.write_text(f'#!/bin/sh\nexec "{sys.executable}" -S "{Path(__file__).with_name("scripted_binary.py")}"\n')
        binary.chmod(0o700)
        environment = mock.patch.dict(os.environ, HOLDFAST_BINARY=str(binary), HEARD=str(self.heard_file), SAY="[]")
        environment.start()
        self.addCleanup(environment.stop)
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)
        self.app = mq.App()

    def heard(self, field: str) -> list[Line]:
        return [line for line in map(json.loads, self.heard_file.read_text().splitlines()) if field in line]

    def consume(self, *lines: Line) -> dict[str, Line]:
        async def run() -> None:
            async with self.app:
                pass

        os.environ["SAY"] = json.dumps(lines)
        asyncio.run(run())
        return {line["id"]: line for line in self.heard("verdict")}

    def verdicts(self, *lines: Line) -> list[str]:
        by_id = self.consume(*lines)
        return [by_id[message["id"]]["verdict"] for line in lines for message in line.get("messages", [])]


class Publishing(WithBinary):
    def ways(self) -> list[Callable[..., str]]:
        return [partial(self.app.publish_blocking, "x"), lambda **options: asyncio.run(self.app.publish("x", **options))]

    def test_only_a_confirm_is_a_success(self) -> None:
        for publish in self.ways():
            for queue, unknown in [("refused", False), ("unknown", True), ("dies", True)]:
                with self.assertRaises(mq.PublishError) as raised:
                    publish(queue=queue, id="7")
                self.assertEqual((raised.exception.outcome_unknown, raised.exception.message_id), (unknown, "7"))

    def test_silence_is_no_confirm(self) -> None:
        self.app.publish_blocking("x", queue="confirmed")
        for publish in self.ways():
            with mock.patch("holdfast_mq._app.ANSWER_MARGIN_SECONDS", 0), self.assertRaises(mq.PublishError) as raised:
                publish(queue="overtaken", timeout=0.001)
            self.assertTrue(raised.exception.outcome_unknown)

    def test_a_request_after_the_end_fails(self) -> None:
        pending = PendingRequests()
        pending.fail_all()
        publication = publication_with_id("x", {"queue": "q"})
        with self.assertRaises(mq.PublishError):
            confirmed_id(publication, send_request(publication, 1).ask_blocking(pending.add, 1))

    def test_each_caller_gets_its_own_answer(self) -> None:
        async def publish_two() -> None:
            results = await asyncio.gather(*(self.app.publish("x", queue=queue) for queue in ("overtaken", "confirmed")), return_exceptions=True)
            self.assertEqual([type(result) for result in results], [mq.PublishError, str])

        async def alone_and_running() -> None:
            await publish_two()
            async with self.app:
                await publish_two()

        asyncio.run(alone_and_running())

    def test_equal_messages_are_sent_with_ids_of_their_own_also_after_a_test(self) -> None:
        with self.app.recording():
            self.app.publish_blocking("x", queue="confirmed")
        ids = [publish(queue="confirmed", **options) for publish in self.ways() for options in ({}, {}, {"id": ""})]
        sent = [line["message"] for line in self.heard("send")]
        self.assertEqual([(m["message_id"], m["mandatory"]) for m in sent], [(sent_id, True) for sent_id in ids])
        self.assertEqual(len(set(ids)), 6)

    def test_the_binary_gets_all_that_a_handler_publishes(self) -> None:
        options: Line = {"exchange": "shop", "key": "k", "type": "t", "ordering_key": "o", "correlation_id": "c", "headers": {"h": "v"}}

        @self.app.handler("q", request=True)
        def handle(_: str, message: mq.Message) -> str:
            message.publish("a", queue="out")
            message.publish("a", queue="out")
            message.publish("b", id="own", **options)
            return message.id

        line = self.consume(call("q", "1"))["q 0"]
        sent = [(b64decode(m["body"]), m["message_id"], m["mandatory"]) for m in line.get("publish", [])]
        self.assertEqual(sent, [(b"a", "", True), (b"a", "", True), (b"b", "own", True)])
        self.assertEqual({name: line["publish"][2][name] for name in options}, options)
        self.assertEqual(b64decode(line.get("reply", "")), b"m0")

    def test_a_message_refuses_to_publish_once_no_verdict_can_follow(self) -> None:
        messages: list[mq.Message] = []
        self.app.handler("q")(lambda _, message: messages.append(message))
        self.app.on_parked(lambda parked: messages.append(parked.message))
        self.consume({"parked": {"queue": "q", "message": {"body": ""}}}, call("q", "1"))
        self.assertEqual(len(messages), 2)
        for message in messages:
            self.assertRaises(RuntimeError, message.publish, "late", queue="out")


class Verdicts(WithBinary):
    def test_each_failure_reaches_the_binary(self) -> None:
        async def stream() -> AsyncIterator[None]:
            yield

        class Pending:
            def __await__(self) -> Iterator[None]:
                yield

        cases: list[tuple[Callable[[Any, Any], object], str]] = [
            *((partial(fail, kind()), kind.__name__.lower()) for kind in (mq.Retry, mq.Busy, mq.Outage, mq.Hold, mq.Park, mq.Malformed)),
            *((partial(fail, kind()), "retry") for kind in (KeyError, SystemExit, StopIteration, asyncio.CancelledError, TimeoutError)),
            (lambda *_: KeyError(), "retry"),
            (lambda *_: mq.Park, "park"),
            (lambda *_: Pending(), "retry"),
            (lambda *_: stream(), "retry"),
            (lambda *_: (n for n in [1]), "retry"),
            (lambda *_: None, "done"),
        ]
        handlers = [(handler, verdict) for function, verdict in cases for handler in both_kinds(function)]
        for i, (handler, _) in enumerate(handlers):
            self.app.handler(str(i))(handler)
        self.assertEqual(self.verdicts(*(call(str(i), "1") for i in range(len(handlers)))), [verdict for _, verdict in handlers])

    def test_a_cancelled_handler_has_failed(self) -> None:
        @self.app.handler("q")
        async def hang(_: str) -> None:
            await asyncio.Event().wait()

        self.assertEqual(self.verdicts(call("q", "1"), {"cancel": "q 0"}), ["retry"])

    def test_each_message_of_a_batch_has_its_own_verdict(self) -> None:
        self.app.handler("mixed", batch=9)(lambda bodies: [mq.Park() if body == 2 else None for body in bodies])
        self.app.handler("short", batch=9)(lambda _: [None])
        self.app.handler("failing", batch=9)(lambda _: fail(KeyError()))
        self.app.handler("lazy", batch=9)(lambda _: [(n for n in [1])])
        got = self.verdicts(call("mixed", "{", "1", "2", "3"), call("short", "1", "2"), call("failing", "1", "2"), call("lazy", "1"))
        self.assertEqual(got, ["malformed", "done", "park", "done"] + ["retry"] * 5)

    def test_a_commit_that_fails_in_middleware_undoes_the_success(self) -> None:
        def commit(_: mq.Message) -> Iterator[None]:
            yield
            raise ConnectionError

        async def commit_async(_: mq.Message) -> AsyncIterator[None]:
            yield
            raise ConnectionError

        for middleware in (commit, commit_async):
            for handler in both_kinds(lambda *_: None):
                self.app = mq.App()
                self.app.use(middleware)
                self.app.handler("q")(handler)
                self.assertEqual(self.verdicts(call("q", "1")), ["retry"])

    def test_an_error_that_middleware_catches_fails_the_whole_batch(self) -> None:
        self.app.use(lambda _: suppress(KeyError))
        self.app.handler("q", batch=9)(lambda _: fail(KeyError()))
        self.assertEqual(self.verdicts(call("q", "1", "2")), ["retry", "retry"])

    def test_one_discard_drops_only_one_message(self) -> None:
        for queue in ("raised", "alone"):
            self.app.handler(queue, batch=9)(lambda _: fail(mq.Discard("secret")))
        self.app.handler("returned", batch=9)(lambda _: [mq.Discard(), mq.Discard, None])
        got = self.verdicts(call("raised", "1", "2"), call("alone", "1"), call("returned", "1", "2", "3"))
        self.assertEqual(got, ["park", "park", "discard", "discard", "discard", "done"])
        self.assertNotIn("secret", json.dumps([line for line in self.heard("verdict") if line["verdict"] == "park"]))

    def test_tracing_hides_no_failure(self) -> None:
        self.app.handler("q")(lambda _: fail(KeyError()))
        with mock.patch.dict(sys.modules, {name: mock.MagicMock() for name in ("opentelemetry", "opentelemetry.trace", "sentry_sdk")}):
            line = call("q", "1")
            line["messages"][0]["trace"] = {"traceparent": "x"}
            self.assertEqual(self.verdicts(line), ["retry"])

    def test_a_body_that_is_not_decoded_stays(self) -> None:
        self.app.handler("away", decoder=partial(fail, ConnectionError()))(lambda _: None)
        self.app.handler("wrong", decoder=partial(fail, KeyError()))(lambda _: None)
        self.assertEqual(self.verdicts(call("away", "1"), call("wrong", "1")), ["retry", "malformed"])

    def test_a_discard_never_wins_in_a_group(self) -> None:
        for other in (KeyError, mq.Retry, mq.Busy, mq.Outage, mq.Hold, mq.Park, mq.Malformed):
            group = ExceptionGroup("", [mq.Discard(), ExceptionGroup("", [mq.Discard(), other()])])
            self.app.handler(other.__name__)(both_kinds(partial(fail, group))[0])
            self.assertNotIn(self.verdicts(call(other.__name__, "1"))[0], ("done", "discard"))
