"""A TestCase runs in a transaction, which the example's hook must not end."""

from django.test import TestCase
from with_django import Payment, app


class BillingTest(TestCase):
    def test_an_order_is_billed_once(self):
        for _ in range(2):
            result = app.test("shop/orders", {"id": 1, "amount": 5}, id="1")
            self.assertEqual(result.verdict, "done", result.error)
        self.assertEqual(Payment.objects.count(), 1)
