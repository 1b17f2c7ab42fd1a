"""Handlers whose helpers commit and roll back, in atomic_session and in a plain session."""

import asyncio
import unittest
from contextlib import suppress
from itertools import count
from unittest.mock import ANY

from clients import ON_MYSQL, url_for
from holdfast_mq import (
    App,
    add_to_outbox,
    add_to_outbox_async,
    atomic_session,
    once,
    once_async,
)
from sqlalchemy import NullPool, create_engine, orm, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import (
    async_scoped_session,
    async_sessionmaker,
    create_async_engine,
)

engine = create_engine(url_for("pymysql" if ON_MYSQL else "psycopg"))
async_engine = create_async_engine(url_for("aiomysql" if ON_MYSQL else "asyncpg"), poolclass=NullPool)
PREFIX = "holdfast_" if ON_MYSQL else "holdfast."
NOTHING = {"payments": 0, "events": 0, "records": 0}
ONE_OF_EACH = {"payments": 1, "events": 1, "records": 1}
orders = count(1)


class Base(orm.DeclarativeBase):
    pass


class Payment(Base):
    __tablename__ = "payments"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    order_id: orm.Mapped[int]


class Lock(Base):
    __tablename__ = "locks"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)


class RoutingSession(orm.Session):
    """Ignores its bind, as the session of Flask-SQLAlchemy does."""

    def get_bind(self, *_, **__):
        return engine


def stored(order):
    conditions = {"payments": f"payments WHERE order_id = {order}", "events": f"{PREFIX}outbox WHERE ordering_key = '{order}'", "records": f"{PREFIX}inbox WHERE id = '{order}'"}
    with engine.connect() as connection:
        return {name: connection.scalar(text(f"SELECT count(*) FROM {condition}")) for name, condition in conditions.items()}


def pay(session, order):
    session.add(Payment(order_id=order))


def pay_and_announce(session, order):
    pay(session, order)
    add_to_outbox(session, "shop", "paid", order, ordering_key=order)


def get_or_create(session):
    try:
        session.add(Lock(id=1))
        session.commit()
    except IntegrityError:
        session.rollback()


def fail_at_first(message):
    if message.attempt == 1:
        raise TimeoutError("the tax service is slow")


def deliver(handle, order, attempt=1, **settings):
    app = App()
    app.handler("orders", **settings)(handle)
    return app.test("orders", order, id=str(order), attempt=attempt)


class Case(unittest.TestCase):
    def tearDown(self):
        self.assertEqual(engine.pool.checkedout(), 0)

    def assert_once_after_a_retry(self, handle):
        order = next(orders)
        with self.assertNoLogs("holdfast_mq"):
            self.assertIsInstance(deliver(handle, order).error, TimeoutError)
        self.assertEqual(stored(order), NOTHING)
        self.assert_once(handle, order)

    def assert_once(self, handle, order=None):
        order = order or next(orders)
        for attempt in 2, 3:
            self.assertIsNone(deliver(handle, order, attempt).error)
            self.assertEqual(stored(order), ONE_OF_EACH)


class AtomicSession(Case):
    def test_a_helper_commits_and_then_the_handler_fails(self):
        sources = [engine, orm.sessionmaker(engine), orm.sessionmaker(engine, binds={Payment: engine}), orm.sessionmaker(class_=RoutingSession)]
        for source in sources:

            def handle(order, message, source=source):
                with atomic_session(source) as session:
                    if once(session, "billing", message):
                        pay(session, order)
                        session.commit()
                        fail_at_first(message)
                        add_to_outbox(session, "shop", "paid", order, ordering_key=order)

            with self.subTest(source):
                self.assert_once_after_a_retry(handle)

    def test_an_async_helper_commits_and_rolls_back(self):
        sessions = async_sessionmaker(async_engine, expire_on_commit=False)
        for source in async_engine, sessions, async_scoped_session(sessions, asyncio.current_task):

            async def handle(order, message, source=source):
                async with atomic_session(source) as session:
                    await session.get(Lock, 2)
                    if await once_async(session, "billing", message):
                        await session.run_sync(get_or_create)
                        pay(session, order)
                        await session.commit()
                        fail_at_first(message)
                        await add_to_outbox_async(session, "shop", "paid", order, ordering_key=order)

            with self.subTest(source):
                self.assert_once_after_a_retry(handle)

    def test_helpers_get_the_session_from_a_scoped_session(self):
        scoped = orm.scoped_session(orm.sessionmaker(engine))
        earlier = scoped()

        def handle(order, message):
            with atomic_session(scoped):
                if once(scoped, "billing", message):
                    get_or_create(scoped)
                    pay_and_announce(scoped, order)
                    scoped.commit()
                    fail_at_first(message)

        self.assert_once_after_a_retry(handle)
        self.assertIs(scoped(), earlier)

    def test_the_record_outlives_each_end_of_the_session(self):
        for reads_first in False, True:
            for helper in get_or_create, orm.Session.rollback, orm.Session.close:

                def handle(order, message, reads_first=reads_first, helper=helper):
                    with atomic_session(engine) as session:
                        if reads_first:
                            session.get(Lock, 2)
                        if once(session, "billing", message):
                            helper(session)
                            pay_and_announce(session, order)

                with self.subTest(reads_first=reads_first, helper=helper):
                    self.assert_once(handle)

    def test_a_first_record_stays_locked_after_a_rollback(self):
        order = str(next(orders))
        with atomic_session(engine) as session:
            once(session, "billing", order)
            get_or_create(session)
            self.assertEqual(session.scalar(text(f"SELECT count(*) FROM {PREFIX}inbox WHERE id = '{order}'")), 1)

    def test_a_rival_that_records_the_message_after_a_rollback_wins(self):
        order = next(orders)
        with self.assertRaisesRegex(RuntimeError, "another call"), atomic_session(engine) as session:
            session.execute(text("SELECT 1"))
            once(session, "billing", str(order))
            session.rollback()
            with atomic_session(engine) as rival:
                self.assertTrue(once(rival, "billing", str(order)))
                pay_and_announce(rival, order)
            pay_and_announce(session, order)
        self.assertEqual(stored(order), ONE_OF_EACH)

    def test_an_event_is_rolled_back_with_its_changes(self):
        order = next(orders)
        with atomic_session(engine) as session:
            pay_and_announce(session, order)
            session.rollback()
        self.assertEqual(stored(order), NOTHING)

    def test_a_savepoint_of_the_program_takes_its_record_with_it(self):
        good, bad = next(orders), next(orders)
        with atomic_session(engine) as session:
            for order in good, bad:
                with suppress(TimeoutError), session.begin_nested():
                    once(session, "billing", str(order))
                    pay_and_announce(session, order)
                    if order == bad:
                        raise TimeoutError
        self.assertEqual([stored(good), stored(bad)], [ONE_OF_EACH, NOTHING])

    def test_a_retry_inside_the_block_is_not_taken_for_a_duplicate(self):
        order = next(orders)
        with self.assertRaisesRegex(RuntimeError, "run the whole"), atomic_session(engine) as session:
            once(session, "billing", str(order))
            get_or_create(session)
            once(session, "billing", str(order))
        self.assertEqual(stored(order), NOTHING)

    def test_a_failed_flush_that_nobody_rolls_back_fails_the_block(self):
        order = next(orders)
        with self.assertRaisesRegex(Exception, "rolled back"), atomic_session(engine) as session:
            once(session, "billing", str(order))
            pay(session, order)
            session.add(Lock(id=1))
            with suppress(IntegrityError):
                session.flush()
        self.assertEqual(stored(order), NOTHING)

    def test_a_rollback_of_the_connection_fails_the_block(self):
        with self.assertRaisesRegex(RuntimeError, "not its connection"), atomic_session(engine) as session:
            once(session, "billing", str(next(orders)))
            session.get_bind().rollback()

    def test_a_cancelled_handler_keeps_nothing(self):
        async def handle(order, message):
            async with atomic_session(async_engine) as session:
                if await once_async(session, "billing", message):
                    await session.run_sync(pay_and_announce, order)
                    await session.commit()
                    if message.attempt == 1:
                        asyncio.current_task().cancel()
                        await asyncio.Event().wait()

        order = next(orders)
        self.assertIsInstance(deliver(handle, order).error, asyncio.CancelledError)
        self.assertEqual(stored(order), NOTHING)
        self.assert_once(handle, order)

    def test_the_options_of_a_sessionmaker_apply(self):
        with atomic_session(orm.sessionmaker(engine, expire_on_commit=False, autobegin=False)) as session, session.begin():
            payment = Payment(order_id=next(orders))
            session.add(payment)
        self.assertEqual(stored(payment.order_id)["payments"], 1)

    def test_a_fixture_can_roll_everything_back(self):
        good, bad = next(orders), next(orders)
        with engine.connect() as connection, connection.begin() as fixture:
            sessions = orm.sessionmaker(connection)
            for order in good, bad:
                with suppress(TimeoutError), atomic_session(sessions) as session:
                    once(session, "billing", str(order))
                    get_or_create(session)
                    pay(session, order)
                    session.commit()
                    session.get(Lock, 2)
                    if order == bad:
                        raise TimeoutError
            self.assertEqual(connection.scalars(text(f"SELECT order_id FROM payments WHERE order_id >= {good}")).all(), [good])
            self.assertEqual([once(connection, "billing", str(order)) for order in (good, bad)], [False, True])
            fixture.rollback()
        self.assertEqual(stored(good), NOTHING)

    def test_it_is_atomic_on_sqlite(self):
        sqlite = create_engine("sqlite://")
        self.addCleanup(sqlite.dispose)
        Base.metadata.create_all(sqlite)
        for order in 1, 2:
            with suppress(TimeoutError), atomic_session(sqlite) as session:
                pay(session, order)
                session.commit()
                if order == 2:
                    raise TimeoutError
        with sqlite.connect() as connection:
            self.assertEqual(connection.scalars(text("SELECT order_id FROM payments")).all(), [1])

    def test_mistakes_are_named(self):
        for source, words in (orm.Session(engine), "not Session"), (orm.sessionmaker(), "a bind"), (async_engine, "async with"):
            with self.assertRaisesRegex(TypeError, words), atomic_session(source):
                pass


class InboxReports(Case):
    """What the binary is told, so that it can park a retry that the failed call's own record would skip."""

    def test_a_record_that_may_be_committed_is_new(self):
        def plain(order, message):
            with orm.Session(engine) as session:
                once(session, "billing", message)
                session.commit()
                fail_at_first(message)

        def with_a_bare_id(order, message):
            with orm.Session(engine) as session, session.begin():
                once(session, "billing", f"{order}/placed")
                session.commit()
                pay_and_announce(session, order)  # SQLAlchemy refuses it

        async def awaited(order, message):
            async with async_sessionmaker(async_engine)() as session:
                await once_async(session, "billing", message)
                await session.commit()
                fail_at_first(message)

        def unanswered_commit(order, message):
            with engine.begin() as connection:
                once(connection, "billing", message)
                with suppress(Exception):
                    connection.connection.cursor().execute("KILL connection_id()" if ON_MYSQL else "SELECT pg_terminate_backend(pg_backend_pid())")

        for handle in plain, with_a_bare_id, awaited, unanswered_commit:
            with self.subTest(handle):
                self.assertEqual(deliver(handle, next(orders))._inbox, {"record": ANY, "new": True, "whole_batch": True})

    def test_a_rollback_is_seen(self):
        def rolled_back(order, message):
            with orm.Session(engine) as session:
                once(session, "billing", message)
                session.rollback()
                fail_at_first(message)

        def rolled_back_to_a_savepoint(order, message):
            with orm.Session(engine) as session, session.begin(), session.begin_nested() as savepoint:
                once(session, "billing", message)
                savepoint.rollback()
            fail_at_first(message)

        def in_atomic_session(order, message):
            with atomic_session(engine) as session:
                once(session, "billing", message)
                session.commit()
                fail_at_first(message)

        for handle in rolled_back, rolled_back_to_a_savepoint, in_atomic_session:
            with self.subTest(handle):
                self.assertEqual(deliver(handle, next(orders))._inbox, {"record": ANY, "rolled_back": True, "whole_batch": True})

    def test_work_that_is_committed_after_a_helpers_rollback_is_not_repeated(self):
        def handle(order, message):
            with orm.Session(engine) as session:
                if once(session, "billing", message):
                    get_or_create(session)
                    pay(session, order)
                    session.commit()

        order = next(orders)
        self.assertEqual((deliver(handle, order).verdict, stored(order)["payments"]), ("done", 1))

    def test_publishing_after_the_block_works_inside_a_fixtures_transaction(self):
        with engine.connect() as connection, connection.begin() as fixture:
            sessions = orm.sessionmaker(connection, join_transaction_mode="create_savepoint")
            for block in sessions.begin, lambda: atomic_session(sessions):

                def handle(order, message, block=block):
                    with block() as session:
                        once(session, "billing", message)
                        with self.assertRaisesRegex(RuntimeError, "add_to_outbox"):
                            message.publish("early", queue="receipts")
                    message.publish("late", queue="receipts")

                result = deliver(handle, next(orders))
                self.assertEqual((result.verdict, [each.body for each in result.published]), ("done", [b"late"]))
            fixture.rollback()


unittest.main()
