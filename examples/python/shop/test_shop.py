"""These need the database, but no broker."""

import unittest

from fastapi.testclient import TestClient

from .messaging import QUEUE, app
from .web import api


class ShopTest(unittest.TestCase):
    def test_the_route_publishes(self) -> None:
        with app.recording() as published:
            TestClient(api).post("/orders", json={"id": 1, "amount": 5})
        self.assertEqual([(message.type, message.id) for message in published], [("order.placed", "1/order.placed")])

    def test_an_order_may_come_twice(self) -> None:
        for _ in range(2):
            result = app.test(QUEUE, {"id": 1, "amount": 5}, type="order.placed", id="test-1")
            self.assertEqual(result.verdict, "done", result.error)

    def test_a_free_order_is_parked(self) -> None:
        self.assertEqual(app.test(QUEUE, {"id": 2, "amount": 0}, type="order.placed").verdict, "park")
