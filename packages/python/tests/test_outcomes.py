"""app.test gives the outcome that a running app gives. These need the real binary, and no broker."""

import asyncio
import threading
import unittest
from collections.abc import Callable
from email.message import Message as Headers
from typing import Any
from urllib.error import HTTPError

import holdfast_mq as mq


def app_raising(error: BaseException | None, **settings: Any) -> mq.App:
    def handle(_: object) -> None:
        if error:
            raise error

    app = mq.App("none://")
    app.handler("q", **settings)(handle)
    return app


def answered(status: int, retry_after: str = "") -> HTTPError:
    headers = Headers()
    headers["Retry-After"] = retry_after
    return HTTPError("", status, "", headers, None)


class Outcomes(unittest.TestCase):
    def test_the_verdict_and_the_wait_are_those_of_production(self) -> None:
        own = {"backoff": ["5s", "5m"]}
        cases: list[tuple[BaseException | None, dict[str, Any], dict[str, Any], tuple[str, float, str]]] = [
            (None, own, {"attempt": 3}, ("done", 0, "")),
            (answered(500), own, {}, ("retry", 5, "")),
            (KeyError(), own, {"attempt": 2}, ("retry", 300, "")),
            (KeyError(), own, {"attempt": 3}, ("park", 0, "exhausted")),
            (answered(429, "900"), own, {}, ("busy", 900, "")),
            (answered(503, "900"), own, {"attempt": 3}, ("busy", 900, "")),
            (mq.Retry(after=900), own, {}, ("retry", 900, "")),
            (mq.Malformed(), own, {}, ("malformed", 0, "malformed")),
            (KeyError(), {}, {"attempt": 99}, ("park", 0, "exhausted")),
            (KeyError(), own | {"exhausted": "hold", "hold": "1h"}, {"attempt": 3}, ("hold", 3600, "")),
            (mq.Hold(), {"laps": 2}, {"lap": 1}, ("hold", 600, "")),
            (mq.Hold(), {"laps": 2}, {"lap": 2}, ("park", 0, "laps_exhausted")),
            (mq.Park(), own | {"request": True}, {}, ("retry", 5, "")),
            (mq.Park(), {"sensitive_keys": ["reset.*"]}, {"exchange": "mail", "key": "reset.sent"}, ("discard", 0, "verdict")),
            (mq.Park(), {"sensitive_keys": ["reset.*"]}, {"exchange": "mail", "key": "news.sent"}, ("park", 0, "verdict")),
        ]
        for error, settings, fields, want in cases:
            with self.subTest(error=error, settings=settings, fields=fields):
                result = app_raising(error, **settings).test("q", 1, **fields)
                self.assertEqual((result.verdict, result.wait, result.reason), want)
                self.assertIs(result.error, error)

    def test_on_parked_runs_only_for_a_parked_message_and_in_the_tests_thread(self) -> None:
        app = app_raising(KeyError("cents"), backoff=["1s"])
        seen: list[tuple[str, str, bool, int]] = []

        @app.on_parked
        def give_up(parked: mq.Parked) -> None:
            seen.append((parked.message.id, parked.reason, "KeyError: 'cents'" in parked.error, threading.get_ident()))

        @app.on_parked
        async def announce(parked: mq.Parked) -> None:
            await app.publish(parked.message.id, queue="support")

        self.assertEqual((app.test("q", 1, id="a").published, seen), ([], []))
        self.assertEqual([p.body for p in app.test("q", 1, id="b", attempt=2).published], [b"b"])
        self.assertEqual(seen, [("b", "exhausted", True, threading.get_ident())])
        self.assertEqual([p.body for p in asyncio.run(app.test_async("q", 1, id="c", attempt=2)).published], [b"c"])
        self.assertEqual(seen[1][0], "c")

    def test_settings_that_a_start_refuses_are_refused_before_the_handler_runs(self) -> None:
        def never(_: object) -> None:
            self.fail("the handler has run")

        new_app: Callable[..., mq.App] = mq.App
        cases: list[tuple[dict[str, Any], dict[str, Any], str]] = [
            ({}, {"backoff": "5s,5m"}, "backoff"),
            ({}, {"concurency": 4}, "concurency"),
            ({}, {"crashes": 1}, "crashes"),
            ({"lisen": "x"}, {}, "lisen"),
            ({"grace": "soon"}, {}, "grace"),
            ({"store": {"prune_keep": "720h"}}, {}, "needs prune"),
        ]
        for flags, settings, word in cases:
            app = new_app(**flags)
            app.handler("q")(never)
            app.handler("other", **settings)(never)
            self.assertRaisesRegex(ValueError, word, app.test, "q", 1)
        self.assertEqual(app_raising(None, backoff=["5s", "5m"]).test("q", 1).verdict, "done")
