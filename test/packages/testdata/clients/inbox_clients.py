"""Each database that an Inbox takes. A pool has one connection, so a call that keeps it fails the next."""

import inspect
from collections.abc import Callable
from contextlib import asynccontextmanager, contextmanager
from functools import cache
from importlib import import_module
from typing import NamedTuple

from clients import (
    LOGIN,
    ON_MYSQL,
    URL,
    by_async_cursor,
    by_cursor,
    connect_aiomysql,
    set_up_django,
    url_for,
)


class Client(NamedTuple):
    database: object
    execute: Callable
    outer: Callable  # a test's transaction, which yields the argument for app.test, and rolls back
    is_async: bool = False
    after_message: Callable = lambda: None


def django():
    set_up_django()
    from django.db import close_old_connections, connection
    from django.test import TestCase

    @contextmanager
    def outer():
        class Case(TestCase):
            pass

        Case.setUpClass()
        yield None
        Case.tearDownClass()
        Case.doClassCleanups()

    return Client(connection, by_cursor, outer, after_message=close_old_connections)


def sqlalchemy(driver, make):
    from sqlalchemy import create_engine, text

    engine = create_engine(url_for(driver), pool_size=1, max_overflow=0, pool_timeout=30, pool_pre_ping=True)

    @contextmanager
    def outer():
        with engine.connect() as connection:
            connection.begin()
            yield connection

    return Client(make(engine), lambda session, statement: session.execute(text(statement)).close(), outer)


def sqlalchemy_async(driver):
    from sqlalchemy import text
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    engine = create_async_engine(url_for(driver), pool_size=1, max_overflow=0, pool_timeout=30)

    @asynccontextmanager
    async def outer():
        async with engine.connect() as connection:
            await connection.begin()
            yield connection

    return Client(async_sessionmaker(engine), lambda session, statement: session.execute(text(statement)), outer, is_async=True)


def driver(connect, database=None):
    @contextmanager
    def outer():
        connection = connect()
        yield connection
        connection.close()

    return Client(database or connect, by_cursor, outer)


def async_driver(connect, open_pool=None, execute=by_async_cursor):
    pools = []

    async def pool():
        if not pools:
            pools.append(await open_pool())
        return pools[0]

    @asynccontextmanager
    async def outer():
        connection = await connect()
        await execute(connection, "BEGIN")
        yield connection
        if inspect.isawaitable(closed := connection.close()):
            await closed

    return Client(pool if open_pool else connect, execute, outer, is_async=True)


def connect_with(name, **options):
    return lambda: import_module(name).connect(**LOGIN, **options)


def connect_psycopg():
    return import_module("psycopg").connect(URL.geturl())


def connect_psycopg_async():
    return import_module("psycopg").AsyncConnection.connect(URL.geturl())


def psycopg_pool():
    return import_module("psycopg_pool").ConnectionPool(URL.geturl(), min_size=1, kwargs={"autocommit": True}, open=True)


async def psycopg_pool_async():
    pool = import_module("psycopg_pool").AsyncConnectionPool(URL.geturl(), min_size=1, kwargs={"autocommit": True}, open=False)
    await pool.open()
    return pool


def aiomysql_pool():
    login = dict(LOGIN)
    return import_module("aiomysql").create_pool(db=login.pop("database"), maxsize=1, autocommit=True, **login)


def scoped(engine):
    orm = import_module("sqlalchemy.orm")
    return orm.scoped_session(orm.sessionmaker(engine))


PLAIN = "pymysql" if ON_MYSQL else "psycopg"
CLIENTS = {
    "django": django,
    "sessionmaker": lambda: sqlalchemy(PLAIN, import_module("sqlalchemy.orm").sessionmaker),
    "scoped_session": lambda: sqlalchemy(PLAIN, scoped),
    "engine": lambda: sqlalchemy("mysqlconnector" if ON_MYSQL else "psycopg2", lambda engine: engine),
    "async_sessionmaker": lambda: sqlalchemy_async("aiomysql" if ON_MYSQL else "asyncpg"),
    "psycopg": lambda: driver(connect_psycopg),
    "psycopg_pool": lambda: driver(connect_psycopg, psycopg_pool()),
    "psycopg_manager": lambda: driver(connect_psycopg, psycopg_pool().connection),
    "psycopg_async": lambda: async_driver(connect_psycopg_async),
    "psycopg_async_pool": lambda: async_driver(connect_psycopg_async, psycopg_pool_async),
    "psycopg2_pool": lambda: driver(connect_with("psycopg2"), import_module("psycopg2.pool").ThreadedConnectionPool(1, 1, **LOGIN)),
    "asyncpg_pool": lambda: async_driver(
        connect_with("asyncpg"), lambda: import_module("asyncpg").create_pool(**LOGIN, min_size=1, max_size=1), lambda db, statement: db.execute(statement)
    ),
    "pymysql": lambda: driver(connect_with("pymysql")),
    "pymysql_autocommit": lambda: driver(connect_with("pymysql"), connect_with("pymysql", autocommit=True)),
    "oracle_pool": lambda: driver(connect_with("mysql.connector"), import_module("mysql.connector.pooling").MySQLConnectionPool(pool_size=1, **LOGIN)),
    "aiomysql": lambda: async_driver(connect_aiomysql),
    "aiomysql_pool": lambda: async_driver(connect_aiomysql, aiomysql_pool),
}
open_client = cache(lambda name: CLIENTS[name]())
