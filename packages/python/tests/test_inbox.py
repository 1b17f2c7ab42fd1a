"""The mistakes that an Inbox refuses before it sends a statement. test/packages has it on real databases."""

import unittest
from types import SimpleNamespace

from holdfast_mq import App, Inbox, Message

CONNECTION = SimpleNamespace(cursor=None)
ASYNC_POOL = SimpleNamespace(acquire=None)


def plain(_db, _body): ...


async def with_await(_db, _body): ...


def without_transaction(_body: dict, _message: Message): ...


class Mistakes(unittest.TestCase):
    def test_when_a_handler_is_registered(self):
        inbox = Inbox("billing", ASYNC_POOL)
        for function, options, words in [
            (without_transaction, {"inbox": inbox}, r"\(transaction, body\)"),
            (lambda _: None, {"inbox": inbox}, r"\(transaction, body\)"),
            (plain, {"inbox": "billing"}, "takes an Inbox"),
            (plain, {"inbox_id": str}, "with an inbox"),
            (plain, {"inbox": inbox, "batch": 5}, "cannot have batch"),
            (plain, {"inbox": inbox, "request": True}, "cannot have request"),
        ]:
            with self.subTest(words), self.assertRaisesRegex((TypeError, ValueError), words):
                App().handler("q", **options)(function)
        self.assertRaisesRegex(TypeError, "not a URL", Inbox, "billing", "postgres://db/shop")

    def test_at_the_first_message(self):
        for function, database, message_id, verdict, words in [
            (plain, CONNECTION, "1", "retry", "share this connection"),
            (plain, ASYNC_POOL, "1", "retry", "must be an async def"),
            (with_await, CONNECTION, "1", "retry", "must be a plain def"),
            (plain, CONNECTION, "", "park", "no id"),
        ]:
            with self.subTest(words):
                app = App()
                app.handler("q", inbox=Inbox("billing", database))(function)
                result = app.test("q", {}, id=message_id)
                self.assertEqual(result.verdict, verdict)
                self.assertIn(words, str(result.error))
