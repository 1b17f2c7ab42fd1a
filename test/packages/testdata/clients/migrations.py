"""Runs the migrations that the test has copied from the manual into the folders shop and alembic."""

import sys
from pathlib import Path
from unittest import TestCase

from clients import set_up_django, url_for
from holdfast_mq import App, once

HERE = Path(__file__).parent


def with_django():
    set_up_django(INSTALLED_APPS=["shop"])
    from django.core.management import call_command

    call_command("migrate")
    call_command("makemigrations", "--check", "--dry-run")
    call_command("migrate", "shop", "zero")
    call_command("migrate")


def with_django_tests():
    set_up_django(INSTALLED_APPS=["shop"])
    import unittest

    from django.db import connection, transaction
    from django.test import TestCase as DjangoTestCase
    from django.test.utils import setup_databases

    app = App()
    answers = []

    @app.handler("orders")
    def bill(_, message):
        with transaction.atomic():
            answers.append(once(connection, "billing", message))

    class BillingTest(DjangoTestCase):
        def test_an_order_is_billed_once(self):
            with self.captureOnCommitCallbacks(execute=True):
                self.assertEqual([app.test("orders", {}, id="1").verdict for _ in range(2)], ["done", "done"])
            self.assertEqual(answers, [True, False])

    setup_databases(verbosity=0, interactive=False)
    assert unittest.TextTestRunner().run(unittest.defaultTestLoader.loadTestsFromTestCase(BillingTest)).wasSuccessful()


def with_alembic():
    from alembic import command
    from alembic.config import Config

    config = Config(attributes={"url": url_for("pymysql")})
    config.set_main_option("script_location", str(HERE / "revisions"))
    with TestCase().assertRaisesRegex(RuntimeError, "--sql cannot"):
        command.upgrade(config, "head", sql=True)
    command.upgrade(config, "head")
    command.check(config)  # raises if autogenerate would write anything


globals()[sys.argv[1]]()
