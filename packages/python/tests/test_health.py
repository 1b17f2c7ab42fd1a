"""A health check is a call like any other."""

import asyncio
import threading
from unittest import mock

from . import test_successes


class HealthChecks(test_successes.WithBinary):
    def test_the_clean_up_follows_a_check_in_its_thread(self) -> None:
        threads = []

        @self.app.health_check
        def ask() -> None:
            threads.append(threading.get_ident())
            raise OSError("gone away")

        self.app.after_message(lambda: threads.append(threading.get_ident()))
        self.consume({"check": "1"})
        self.assertEqual(self.heard("checked"), [{"checked": "1", "error": "OSError: gone away"}])
        self.assertEqual(threads, [threads[0]] * 2)

    def test_each_clean_up_follows_an_async_check_once(self) -> None:
        calls = []

        async def ask() -> None:
            calls.append("check")

        async def clean_up() -> None:
            calls.append("async")

        self.app.health_check(ask)
        self.app.after_message(lambda: calls.append("plain"))
        self.app.after_message(clean_up)
        self.consume({"check": "1"})
        self.assertEqual(calls, ["check", "plain", "async"])

    def test_a_thread_that_hangs_gets_no_answer_before_its_end(self) -> None:
        first = threading.Lock()
        second_has_begun = threading.Event()

        @self.app.health_check
        def ask() -> bool:
            if first.acquire(blocking=False):
                return second_has_begun.wait()
            second_has_begun.set()
            return True

        with mock.patch("holdfast_mq._health._CHECK_SECONDS", 0):
            self.consume({"check": "1"}, {"check": "2"})
        self.assertEqual([line["error"] for line in self.heard("checked")], ["", ""])

    def check_on_a_fast_clock(self, seconds: float) -> str:
        """Returns the error of an async check that passes after that time."""

        @self.app.health_check
        async def ask() -> None:
            loop = asyncio.get_running_loop()
            real_time = loop.time
            passed = asyncio.Event()
            loop.call_later(seconds, loop.call_soon, passed.set)
            loop.time = lambda: real_time() + min(seconds, 60)  # the loop ends with this test
            await passed.wait()

        self.consume({"check": "1"})
        return self.heard("checked")[0]["error"]

    def test_an_async_check_that_passes_late_has_passed(self) -> None:
        self.assertEqual(self.check_on_a_fast_clock(25), "")

    def test_an_async_check_that_hangs_is_cancelled(self) -> None:
        self.assertEqual(self.check_on_a_fast_clock(3600), "TimeoutError: the health check has not ended within 30 s")
