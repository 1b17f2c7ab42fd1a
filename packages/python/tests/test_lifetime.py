"""Starting the binary, and the app's health."""

import asyncio
from unittest import mock

from . import test_successes
from .test_successes import call


class Lifetime(test_successes.WithBinary):
    def test_it_runs_on_a_loop_that_can_neither_start_a_child_nor_watch_a_pipe(self) -> None:
        bodies: list[str] = []

        @self.app.handler("q")
        async def handle(body: str) -> None:
            bodies.append(body)
            await self.app.publish(body, queue="confirmed")

        large = "x" * 70_000  # more than one read
        with (
            mock.patch.object(asyncio.BaseEventLoop, "subprocess_exec", side_effect=NotImplementedError),
            mock.patch.object(asyncio.SelectorEventLoop, "add_reader", side_effect=NotImplementedError),
            mock.patch("holdfast_mq._process._LOOPS_WATCH_PIPES", False),
        ):
            self.assertEqual(self.verdicts(call("q", large)), ["done"])
        self.assertEqual(bodies, [large])

    def test_before_a_start_it_is_live_and_not_ready(self) -> None:
        health = asyncio.run(self.app.health())
        self.assertEqual((health.live, health.ready), (True, False))
