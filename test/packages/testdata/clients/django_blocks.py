"""Ends an atomic block in each way. A call is done only if its payment exists."""

import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Thread
from unittest import TestCase

import django.db
from clients import ON_MYSQL, by_cursor, set_up_django
from django.db import DatabaseError, IntegrityError, connection, models, transaction
from holdfast_mq import App, add_to_outbox, once
from sqlalchemy import create_engine

set_up_django()
raises = TestCase().assertRaisesRegex


class Payment(models.Model):
    order_id = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "payments"


class Lock(models.Model):
    n = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "locks"


def fail():
    Lock.objects.create(id=1, n=0)


def fail_in_bulk():
    """Fails before any statement. Only with several batches does Django then mark the transaction for rollback."""
    Lock.objects.bulk_create([Lock(id=3, n="many"), Lock(id=4, n=0)], batch_size=1)


@contextmanager
def billing(order, message):
    with transaction.atomic():
        assert once(connection, "billing", message)
        Payment.objects.create(order_id=order)
        yield


def caught_save(block):
    with block(), suppress(IntegrityError):
        fail()


def caught_value_error(block):
    with block(), suppress(ValueError):
        Lock.objects.create(id=3, n="many")


def caught_delete(block):
    with block(), suppress(IntegrityError), transaction.atomic(savepoint=False):
        fail()


def caught_in_bulk_create(block):
    with block(), suppress(ValueError):
        fail_in_bulk()


def caught_after_a_chosen_rollback(block):
    with block():
        with transaction.atomic():
            transaction.set_rollback(True)
        with suppress(ValueError):
            fail_in_bulk()


def caught_in_an_except_block(block):
    try:
        raise KeyError
    except KeyError:
        caught_save(block)


def caught_in_a_savepoint_of_its_own(block):
    with transaction.atomic():
        caught_save(block)


def in_a_thread_pool(handle, block):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(handle, block).result()


def caught_in_a_thread_pool(block):
    in_a_thread_pool(caught_save, block)


def caught_with_only_the_outbox(_):
    with transaction.atomic(), suppress(IntegrityError):
        add_to_outbox(connection, "shop", "order.paid", {})
        fail()


def closed(block):
    with block():
        connection.close()


def fail_unseen():
    with connection.connection.cursor() as cursor, suppress(connection.Database.Error):
        cursor.execute("ROLLBACK" if ON_MYSQL else "SELECT 1 / 0")


def unseen_by_the_wrapper(block):
    with block():
        fail_unseen()


def set_rollback(block):
    with block():
        transaction.set_rollback(True)


def set_rollback_after_a_savepoint(block):
    with block():
        with suppress(IntegrityError), transaction.atomic():
            fail()
        transaction.set_rollback(True)


def set_rollback_after_an_error(block):
    with block():
        with suppress(IntegrityError):
            fail()
        transaction.set_rollback(True)


def savepoint_rollback(block):
    with transaction.atomic():
        savepoint = transaction.savepoint()
        with block():
            pass
        transaction.savepoint_rollback(savepoint)


def unseen_after_a_later_savepoint(block):
    with block():
        transaction.savepoint_rollback(transaction.savepoint())
        fail_unseen()


def own_exception(block):
    with suppress(KeyError), block():
        raise KeyError


def caught_outside(block):
    with suppress(IntegrityError), block():
        fail()


def caught_outside_its_savepoint(block):
    with transaction.atomic():
        caught_outside(block)


def caught_around_a_savepoint(block):
    with block(), suppress(IntegrityError), transaction.atomic():
        fail()


def run_again(block):
    caught_save(block)
    with block():
        pass


def run_again_in_a_thread_pool(block):
    caught_save(block)
    in_a_thread_pool(caught_around_a_savepoint, block)


FAILED = [caught_save, caught_value_error, caught_delete, caught_in_an_except_block, caught_in_a_savepoint_of_its_own, caught_with_only_the_outbox, closed, unseen_by_the_wrapper]
FAILED += [caught_in_bulk_create, caught_after_a_chosen_rollback, caught_in_a_thread_pool, unseen_after_a_later_savepoint]
FAILED += [savepoint_rollback, set_rollback, set_rollback_after_a_savepoint, set_rollback_after_an_error, own_exception, caught_outside, caught_outside_its_savepoint]
COMMITTED = [caught_around_a_savepoint, run_again, run_again_in_a_thread_pool]


def check(order, handle, verdict, payments, middleware=None):
    app = App()
    if middleware:
        app.use(middleware)
    app.handler("orders")(lambda _, message: handle(lambda: billing(order, message)))
    result = app.test("orders", {})
    got = result.verdict, Payment.objects.filter(order_id=order).count()
    assert got == (verdict, payments), (handle, got, result.error)
    assert verdict == "done" or "was rolled back" in str(result.error), (handle, result.error)


by_cursor(connection, "SELECT 1")
assert not connection.execute_wrappers, "the import has changed a connection"
for order, handle in enumerate(FAILED + COMMITTED):
    check(order, handle, "retry" if handle in FAILED else "done", int(handle in COMMITTED))
assert "rollback" not in vars(django.db.connections["default"])


def add_in_an_inner_block(*, fails):
    with transaction.atomic(), suppress(IntegrityError):
        add_to_outbox(connection, "inner", "order.paid", {})
        if fails:
            fail()


def inner_blocks(*failures):
    def handle(block):
        with block():
            for fails in failures:
                add_in_an_inner_block(fails=fails)

    return handle


def caught_outside_an_inner_block(block):
    with block(), suppress(IntegrityError), transaction.atomic():
        add_to_outbox(connection, "inner", "order.paid", {})
        fail()


check(110, inner_blocks(True), "retry", 1)
check(111, inner_blocks(False, True, False), "retry", 1)
check(112, inner_blocks(False, False), "done", 1)
check(113, caught_outside_an_inner_block, "done", 1)
check(114, lambda _: inner_blocks(True, False)(transaction.atomic), "retry", 0)
with connection.cursor() as events:
    events.execute(f"SELECT count(*) FROM {'holdfast_outbox' if ON_MYSQL else 'holdfast.outbox'} WHERE destination = 'inner'")
    assert events.fetchone() == (5,)


def without_a_block(_):
    once(connection, "billing", "in middleware")
    with suppress(IntegrityError):
        fail()


check(100, without_a_block, "retry", 0, middleware=lambda _: transaction.atomic())

with transaction.atomic():  # as in a TestCase
    check(101, caught_around_a_savepoint, "done", 1)
    check(102, caught_save, "retry", 0)
    transaction.set_rollback(True)


def publishes_in_and_after_its_block(order, message):
    with billing(order, message), raises(RuntimeError, "add_to_outbox"):
        message.publish("early", queue="receipts")
    message.publish("late", queue="receipts")


late_app = App()
late_app.handler("orders")(publishes_in_and_after_its_block)
test_case = transaction.atomic()
test_case._from_testcase = True  # as Django's TestCase marks its blocks, which never commit
with test_case:
    late = late_app.test("orders", 103)
    assert (late.verdict, [each.body for each in late.published]) == ("done", [b"late"])
    transaction.set_rollback(True)


def deadlock_before_the_first_write(refusal):
    with raises(RuntimeError, refusal), transaction.atomic():
        with suppress(DatabaseError):
            by_cursor(connection, "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1213")
        add_to_outbox(connection, "shop", "order.paid", {})
    with transaction.atomic():
        refusals.append(once(connection, "billing", refusal))


if ON_MYSQL:
    refusals = []
    thread = Thread(target=deadlock_before_the_first_write, args=["has ended"])  # it has a new connection
    thread.start()
    thread.join()
    connection.execute_wrappers.clear()  # as if it were older than the first call
    deadlock_before_the_first_write("may have ended")
    assert refusals == [True, True]

on_sqlite = django.db.utils.ConnectionHandler({"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})["default"]
for other in (on_sqlite, create_engine("sqlite://").connect(), sqlite3.connect(":memory:")):
    with raises(TypeError, "need PostgreSQL, MySQL or MariaDB, not sqlite"):
        once(other, "billing", "1")
with raises(TypeError, "Engine is no connection"):
    once(create_engine("sqlite://"), "billing", "1")
