"""Each client that the manual names: bill uses once as 0.0.10's manual did, and execute runs a statement."""

import inspect
import os
from contextlib import nullcontext
from typing import NamedTuple
from urllib.parse import urlsplit

from holdfast_mq import (
    add_to_outbox,
    add_to_outbox_async,
    atomic_session,
    once,
    once_async,
)

URL = urlsplit(os.environ["DATABASE_URL"])
ON_MYSQL = URL.scheme == "mysql"
LOGIN = {"host": URL.hostname, "port": URL.port, "user": URL.username, "password": URL.password, "database": URL.path[1:]}
BEGIN = "SAVEPOINT billing" if ON_MYSQL else "BEGIN"
CHECK = "RELEASE SAVEPOINT billing" if ON_MYSQL else "SELECT 1"


class Client(NamedTuple):
    bill: object
    execute: object
    after_message: object = lambda: None


def connect():
    return __import__("pymysql" if ON_MYSQL else "psycopg2").connect(**LOGIN)


def by_cursor(db, statement):
    with db.cursor() as cursor:
        cursor.execute(statement)
        if cursor.description:
            cursor.fetchall()


async def by_async_cursor(db, statement):
    async with db.cursor() as cursor:
        await cursor.execute(statement)


def set_up_django(**more):
    import django
    import pymysql
    from django.conf import settings

    if not settings.configured:
        pymysql.install_as_MySQLdb()  # mysqlclient would need a compiler and headers
        database = {name.upper(): value for name, value in LOGIN.items()} | {"NAME": LOGIN["database"], "TEST": {"NAME": LOGIN["database"]}}
        engine = "django.db.backends.mysql" if ON_MYSQL else "django.db.backends.postgresql"
        settings.configure(DATABASES={"default": {"ENGINE": engine, "CONN_MAX_AGE": 600, **database}}, **more)
        django.setup()


def open_django(around):
    set_up_django()
    from django.db import close_old_connections, connection, transaction

    def bill(order, message, pay):
        with transaction.atomic():
            if once(connection, "billing", message):
                add_to_outbox(connection, "payments", "payments.made", order, ordering_key=order.id)
                pay(connection, order)

    def execute(db, statement):
        with around(transaction):
            by_cursor(db, statement)

    return Client(bill, execute, close_old_connections)


def url_for(driver):
    return URL._replace(scheme=f"{'mysql' if ON_MYSQL else 'postgresql'}+{driver}").geturl().partition("?")[0]


def open_sqlalchemy(driver, *, is_atomic=False):
    from sqlalchemy import create_engine, orm, text

    Session = orm.sessionmaker(create_engine(url_for(driver)))

    def bill(order, message, pay):
        with atomic_session(Session) as session:
            if once(session, "billing", message):
                pay(session, order)    # your own changes
                add_to_outbox(session, "payments", "payments.made", order, ordering_key=order.id)

    def bill_in_own_transaction(order, message, pay):
        with Session.begin() as session:
            if once(session, "billing", message):
                add_to_outbox(session, "payments", "payments.made", order, ordering_key=order.id)
                pay(session, order)

    return Client(bill if is_atomic else bill_in_own_transaction, lambda session, statement: session.execute(text(statement)).close())


async def bill_async(db, order, message, pay):
    if await once_async(db, "billing", message):
        await add_to_outbox_async(db, "shop", "order.paid", order, ordering_key=order.id)
        await pay(db, order)


def open_sqlalchemy_async(driver, *, is_atomic=False):
    from sqlalchemy import NullPool, text
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    sessions = async_sessionmaker(create_async_engine(url_for(driver), poolclass=NullPool))

    async def bill(order, message, pay):
        async with atomic_session(sessions) if is_atomic else sessions.begin() as session:
            await bill_async(session, order, message, pay)

    return Client(bill, lambda session, statement: session.execute(text(statement)))


def open_postgres_driver(name):
    def bill(order, message, pay):
        db = __import__(name).connect(URL.geturl())
        with db, db.cursor() as cursor:
            if once(db, "billing", message):
                add_to_outbox(db, "payments", "payments.made", order, ordering_key=order.id)
                pay(db, order)
            cursor.execute("SELECT 1")  # fails after any error
        db.close()

    return Client(bill, by_cursor)


def open_mysql_driver(name, **options):
    def bill(order, message, pay):
        db = __import__(name, fromlist=["connect"]).connect(**LOGIN, **options)
        with db, db.cursor() as cursor:  # closing rolls back
            cursor.execute("SAVEPOINT billing")
            if once(db, "billing", message):
                add_to_outbox(db, "payments", "payments.made", order, ordering_key=order.id)
                pay(db, order)
            cursor.execute("RELEASE SAVEPOINT billing")  # fails after a deadlock
            db.commit()

    return Client(bill, by_cursor)


def open_async_driver(connect, execute):
    async def bill(order, message, pay):
        db = await connect()
        try:
            await execute(db, BEGIN)
            await bill_async(db, order, message, pay)
            await execute(db, CHECK)
            await execute(db, "COMMIT")
        finally:
            if inspect.isawaitable(closed := db.close()):
                await closed

    return Client(bill, execute)


def connect_aiomysql():
    login = dict(LOGIN)
    return __import__("aiomysql").connect(db=login.pop("database"), **login)


CLIENTS = {
    "django": lambda: open_django(lambda _: nullcontext()),
    "django_save": lambda: open_django(lambda transaction: transaction.mark_for_rollback_on_error()),  # as save() and update() do
    "django_inner_atomic": lambda: open_django(lambda transaction: transaction.atomic()),
    "sqlalchemy": lambda: open_sqlalchemy("pymysql" if ON_MYSQL else "psycopg"),
    "sqlalchemy_oracle": lambda: open_sqlalchemy("mysqlconnector"),
    "sqlalchemy_async": lambda: open_sqlalchemy_async("aiomysql" if ON_MYSQL else "asyncpg"),
    "atomic_session": lambda: open_sqlalchemy("pymysql" if ON_MYSQL else "psycopg", is_atomic=True),
    "atomic_session_oracle": lambda: open_sqlalchemy("mysqlconnector", is_atomic=True),
    "atomic_session_async": lambda: open_sqlalchemy_async("aiomysql" if ON_MYSQL else "asyncpg", is_atomic=True),
    "psycopg": lambda: open_postgres_driver("psycopg"),
    "psycopg2": lambda: open_postgres_driver("psycopg2"),
    "asyncpg": lambda: open_async_driver(lambda: __import__("asyncpg").connect(**LOGIN), lambda db, statement: db.execute(statement)),
    "pymysql": lambda: open_mysql_driver("pymysql"),
    "oracle": lambda: open_mysql_driver("mysql.connector"),
    "oracle_pure": lambda: open_mysql_driver("mysql.connector", use_pure=True),
    "aiomysql": lambda: open_async_driver(connect_aiomysql, by_async_cursor),
}
