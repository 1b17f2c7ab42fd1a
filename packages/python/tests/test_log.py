"""What the program's own log gets. The scripted binary masks hunter2."""

import asyncio
import logging
import os
from unittest import mock

import holdfast_mq as mq

from . import test_successes
from .test_successes import call

PASSWORD = "hunter" + "2"


def connect(*_: object) -> None:
    raise ConnectionError(f"no route to //bob:{PASSWORD}@db")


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
        self.app.handler("q")(lambda _: None)
        self.app.after_message(lambda: connect())
        with self.assertLogs("holdfast_mq") as logs:
            self.app.test("q", 1)
        self.assertEqual(logs.output, ["ERROR:holdfast_mq:a hook of after_message has failed with ConnectionError"])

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
