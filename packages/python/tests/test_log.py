"""What the program's own log gets. The scripted binary masks hunter2."""

import asyncio
import io
import json
import logging
import logging.handlers
import os
from contextlib import redirect_stderr
from unittest import mock

import holdfast_mq as mq

from . import test_successes
from .test_successes import call

PASSWORD = "hunter" + "2"


def connect(*_: object) -> None:
    raise ConnectionError(f"no route to //bob:{PASSWORD}@db")


def parked(message_id: str) -> test_successes.Line:
    return {"parked": {"queue": "q", "message": {"queue": "q", "message_id": message_id, "body": ""}}}


class Log(test_successes.WithBinary):
    def setUp(self) -> None:
        super().setUp()
        logging.disable(logging.NOTSET)

    def test_a_record_with_a_credential_has_only_the_masked_text(self) -> None:
        self.app.handler("q")(lambda _: connect())
        self.app.on_stop(connect)
        with self.assertLogs("holdfast_mq") as logs:
            self.consume(call("q", "1"))
        self.assertEqual([record.exc_info for record in logs.records], [None, None])
        self.assertEqual(vars(logs.records[0])["holdfast"], {"queue": "", "message_id": "m0", "attempt": 1, "verdict": "retry"})
        for text in logs.output:
            self.assertIn("//bob:xxxxx@db", text)
            self.assertNotIn(PASSWORD, text)

    def test_without_a_binary_to_mask_it_the_text_is_left_out(self) -> None:
        os.environ["HOLDFAST_BINARY"] += "-missing"
        self.app.on_stop(lambda: connect())

        async def start_and_stop() -> None:
            async with self.app:
                pass

        with self.assertLogs("holdfast_mq") as logs, self.app.recording():
            asyncio.run(start_and_stop())
        self.assertEqual(logs.output, ["ERROR:holdfast_mq:a hook of on_stop has failed with ConnectionError"])

    def test_with_json_and_no_handler_each_failure_of_on_parked_is_printed_as_json(self) -> None:
        self.addCleanup(logging.getLogger("holdfast_mq").handlers.clear)
        self.app = mq.App(log="json")
        self.app.handler("q")(lambda _: None)
        self.app.on_parked(connect)
        self.enterContext(mock.patch("holdfast_mq._parked._PAUSES", ()))
        with redirect_stderr(io.StringIO()) as stderr:
            self.consume(parked("a"), parked("b"))
        first, second = map(json.loads, stderr.getvalue().splitlines())
        self.assertRegex(f"{first['level']} {first['msg']}", r"(?s)^ERROR .* for message 'a' of q .*//bob:xxxxx@db")
        self.assertEqual((second["level"], second["msg"]), ("WARN", "holdfast: a hook of on_parked has failed for message 'b' of q with ConnectionError"))

        own = logging.handlers.BufferingHandler(9)
        logging.root.addHandler(own)
        self.addCleanup(logging.root.removeHandler, own)
        with redirect_stderr(io.StringIO()) as stderr:
            self.consume(parked("c"))
        self.assertEqual((stderr.getvalue(), len(own.buffer)), ("", 1))

    def test_a_stop_waits_for_each_on_parked_but_not_for_one_that_hangs(self) -> None:
        self.app.handler("q")(lambda _: None)
        reported = []

        @self.app.on_parked
        async def report(parked: mq.Parked) -> None:
            if parked.message.id == "hangs":
                await asyncio.Event().wait()
            reported.append(parked.message.id)

        with mock.patch("holdfast_mq._sidecar._HOOK_SECONDS", 0), mock.patch("holdfast_mq._parked._HOOK_SECONDS", 0.5), self.assertLogs("holdfast_mq") as logs:
            self.consume(parked("a"), parked("hangs"), parked("b"))
        self.assertEqual(reported, ["a", "b"])
        self.assertIn("for message 'hangs' of q with TimeoutError", logs.output[0])

    def test_a_broken_program_names_the_messages_whose_on_parked_it_gives_up(self) -> None:
        self.app.handler("q")(lambda _: None)
        self.app.on_parked(lambda _: asyncio.Event().wait())
        with mock.patch("holdfast_mq._sidecar._HOOK_SECONDS", 0), self.assertLogs("holdfast_mq") as logs:
            self.consume(parked("a"), {"broken": "a call hangs"})
        self.assertIn("on_parked was given up for message 'a' of q", logs.output[-1])

    def test_a_traceback_begins_at_the_handler_and_a_verdict_has_none(self) -> None:
        def bug(_: str) -> None:
            raise KeyError("cents")

        async def refuse(_: str) -> None:
            raise mq.Park("negative")

        self.app.handler("bug")(bug)
        self.app.handler("refuse")(refuse)
        with self.assertLogs("holdfast_mq") as logs:
            verdicts = self.consume(call("bug", "1"), call("refuse", "1"))
        of_bug, of_verdict = sorted(logs.output)
        self.assertEqual((of_bug.count("  File "), ", in bug\n" in of_bug), (1, True))
        self.assertTrue(of_verdict.endswith("with Park\nPark: negative"), of_verdict)
        self.assertEqual({record.exc_info and record.exc_info[0] for record in logs.records}, {KeyError, mq.Park})
        self.assertEqual([frame["function"] for frame in verdicts["bug 0"]["exception"]["frames"]], ["bug"])

    def test_what_the_binary_shows_is_not_printed_again(self) -> None:
        self.app.handler("q")(lambda _: connect())
        with mock.patch.dict(os.environ, TERMINAL=""), self.assertNoLogs("holdfast_mq"):
            self.consume(call("q", "1"))

    def test_what_the_binary_shows_of_a_sensitive_queue_is_not_printed_again(self) -> None:
        self.app.handler("q", sensitive_keys=["*"])(lambda _: connect())
        with mock.patch.dict(os.environ, TERMINAL=""), self.assertNoLogs("holdfast_mq"):
            self.consume(call("q", "1"))

    def test_a_verdict_with_a_credential_has_no_traceback(self) -> None:
        @self.app.handler("q")
        def refuse(_: str) -> None:
            raise mq.Park(f"password={PASSWORD}")

        with self.assertLogs("holdfast_mq") as logs:
            self.consume(call("q", "1"))
        self.assertEqual((logs.records[0].exc_info, logs.records[0].exc_text), (None, "Park: password=xxxxx"))

    def test_an_escape_code_stays_text(self) -> None:
        @self.app.handler("q")
        def bug(_: str) -> None:
            raise ValueError("bad \x1b[2J\r\x9b name")

        with self.assertLogs("holdfast_mq") as logs:
            self.consume(call("q", "1"))
        self.assertTrue(logs.output[0].endswith(r"ValueError: bad \x1b[2J\r\x9b name"), logs.output)

    def test_only_an_error_beyond_the_cancellation_is_the_handlers_own(self) -> None:
        @self.app.handler("q")
        async def wait(body: str) -> None:
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                if body == "own":
                    connect()
                raise

        for body, own in (("own", True), ("plain", None)):
            logging.disable()
            self.assertEqual(self.consume(call("q", body), {"cancel": "q 0"})["q 0"].get("own_error"), own)
