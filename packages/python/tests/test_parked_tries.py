"""A hook of on_parked that fails is tried again."""

import asyncio
import logging
from collections import Counter
from unittest import mock

import holdfast_mq as mq

from . import test_successes
from .test_log import parked


class Tries(test_successes.WithBinary):
    def setUp(self) -> None:
        super().setUp()
        logging.disable(logging.NOTSET)
        self.enterContext(mock.patch("holdfast_mq._parked._PAUSES", (0.01, 0.02)))
        self.app.handler("q")(lambda _: None)
        self.calls: list[str] = []

    def test_it_gets_three_tries_also_in_a_stop_and_the_other_hooks_run_once(self) -> None:
        @self.app.on_parked
        def fail_as_often_as_the_id_says(entry: mq.Parked) -> None:
            self.calls.append(entry.message.id)
            if self.calls.count(entry.message.id) <= int(entry.message.id):
                raise TimeoutError  # its own, as of a socket

        self.app.on_parked(lambda _: self.calls.append("other"))
        with self.assertLogs("holdfast_mq") as logs:
            self.consume(parked("9"), parked("2"), parked("0"))
        self.assertEqual(Counter(self.calls), {"0": 1, "2": 3, "9": 3, "other": 3})
        self.assertEqual(len(logs.output), 1)
        self.assertIn("for message '9' of q", logs.output[0])

    def test_one_that_is_out_of_time_is_not_called_again(self) -> None:
        @self.app.on_parked
        async def hang(entry: mq.Parked) -> None:
            self.calls.append(entry.message.id)
            await asyncio.Event().wait()

        with mock.patch("holdfast_mq._parked._HOOK_SECONDS", 0.01), self.assertLogs("holdfast_mq"):
            self.consume(parked("a"))
        self.assertEqual(self.calls, ["a"])
