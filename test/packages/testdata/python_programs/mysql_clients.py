"""Each client commits one record and one message under its name. Nothing else that it tries may stay."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from unittest import TestCase
from uuid import UUID

import aiomysql
import mysql.connector
import mysql.connector.aio
import pymysql
from django.db import connection, transaction
from holdfast_mq import Message, add_to_outbox, add_to_outbox_async, once, once_async
from mysql_support import DATABASE, LOGIN, URL, set_up_django
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

ID = "é'\\😀"
DISTINCT_IDS = ["a", "A", "é", "è", "x" * 200, "x" * 201, b"\xfe", b"\xff", Message(id="m1"), Message(id="m2")]
BODY = b"\xff\0'\\"
OPTIONS = {
    "ordering_key": ID,
    "headers": {"tenant": ID},
    "type": "paid",
    "not_before": datetime(2020, 1, 1, 12, tzinfo=timezone(timedelta(hours=2))),
    "leave": True,
}
LOCK = "SELECT id FROM locks WHERE id = {} FOR UPDATE"
ENDED = "has ended this transaction"
NO_TRANSACTION = "needs a transaction"
raises = TestCase().assertRaisesRegex


def connect(**options):
    return pymysql.connect(database=DATABASE, **LOGIN, **options)


@contextmanager
def caught_deadlock():
    """The caller has lock 1, and asks for lock 2 in the block. It loses, because its rival has written more."""
    with connect() as rival, rival.cursor() as sql, ThreadPoolExecutor() as threads:
        sql.executemany("INSERT INTO locks VALUES (%s)", range(100, 200))
        sql.execute(LOCK.format(2))
        waiting = threads.submit(sql.execute, LOCK.format(1))
        with raises(Exception, "1213"):
            yield
        waiting.result()


def want_refusal(db, pattern):
    with raises(Exception, pattern):
        add_to_outbox(db, "", "events", "refused")
    with raises(Exception, pattern):
        once(db, "refused", ID)


def catch_deadlock(db, execute):
    execute(db, LOCK.format(1))
    with caught_deadlock():
        execute(db, LOCK.format(2))


def use_framework(name, begin, execute):
    with raises(RuntimeError, ENDED), begin() as db:
        catch_deadlock(db, execute)
        want_refusal(db, ENDED)
    with raises(RuntimeError, ENDED), begin() as db:  # a quiet commit would lose the message
        assert once(db, name, ID)
        catch_deadlock(db, execute)
    with raises(RuntimeError, ENDED), begin() as db:  # and here it would keep a change without its message
        add_to_outbox(db, "", "events", {})
        catch_deadlock(db, execute)
        execute(db, "INSERT INTO locks VALUES (3)")
    # A test cannot fill the lock table, and only MariaDB has the conflict. So the server just raises their codes.
    for code in (1206, 1020):
        with raises(RuntimeError, ENDED), begin() as db:
            with raises(Exception, str(code)):
                execute(db, f"SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = {code}")
            once(db, "refused", ID)
    with begin() as db:  # other transactions are left alone
        catch_deadlock(db, execute)
        execute(db, "INSERT INTO locks VALUES (3)")
        execute(db, "DELETE FROM locks WHERE id = 3")
    use(name, begin, execute)


def use(name, begin, execute):
    with raises(KeyError, "undo"), begin() as db:
        assert once(db, name, ID)
        assert once(db, "another consumer", ID)
        assert all(once(db, name, other) for other in DISTINCT_IDS)
        add_to_outbox(db, "", "events", {})
        raise KeyError("undo")
    with begin() as db:
        with raises(Exception, "1062"):  # this error leaves the transaction open
            execute(db, "INSERT INTO locks VALUES (1)")
        with raises(Exception, "option"):
            add_to_outbox(db, "", "events", {}, not_befor="2020-01-01T00:00:00Z")
        assert [once(db, name, ID) for _ in range(2)] == [True, False]
        print(name, UUID(add_to_outbox(db, "", "events", BODY, correlation_id=name, **OPTIONS)))


async def write_async(name, db):
    with raises(TypeError, "is async"):
        once(db, name, ID)
    assert [await once_async(db, name, ID) for _ in range(2)] == [True, False]
    print(name, await add_to_outbox_async(db, "", "events", BODY, correlation_id=name, **OPTIONS))


async def commit_after_deadlock(name, begin):
    async with begin() as db:
        assert await once_async(db, name, ID)
        await db.execute(text(LOCK.format(1)))
        with caught_deadlock():
            await db.execute(text(LOCK.format(2)))
        with raises(RuntimeError, ENDED):
            await add_to_outbox_async(db, "", "events", "refused")
        with raises(RuntimeError, ENDED):
            await once_async(db, "refused", ID)


async def use_async(name, begin):
    with raises(RuntimeError, ENDED):
        await commit_after_deadlock(name, begin)
    async with begin() as db:
        await write_async(name, db)


async def use_async_clients():
    for driver in ("aiomysql", "asyncmy"):
        engine = create_async_engine(URL._replace(scheme=f"mysql+{driver}").geturl())
        await use_async(f"{driver}-session", async_sessionmaker(engine).begin)
        await use_async(f"{driver}-connection", engine.begin)
        await engine.dispose()
    async with aiomysql.connect(db=DATABASE, autocommit=True, **LOGIN) as db:
        await db.begin()
        await write_async("aiomysql", db)
        await db.commit()
    async with await mysql.connector.aio.connect(database=DATABASE, ssl_disabled=True, **LOGIN) as db:  # it fails on a server without TLS otherwise
        await write_async("oracle-async", db)
        await db.commit()


@contextmanager
def in_django():
    with transaction.atomic():
        yield connection


@contextmanager
def in_pymysql():
    with connect(autocommit=True, charset="latin1", sql_mode="NO_BACKSLASH_ESCAPES", cursorclass=pymysql.cursors.DictCursor) as db:
        db.begin()
        yield db
        db.commit()


@contextmanager
def in_oracle():
    with mysql.connector.connect(database=DATABASE, **LOGIN) as db:
        yield db
        db.commit()


def by_cursor(db, statement):
    with db.cursor() as sql:
        sql.execute(statement)


def by_sqlalchemy(db, statement):
    db.execute(text(statement))


set_up_django()
with raises(KeyError, "undo"), in_django() as db:  # the package watches from its first call on
    once(db, "first", ID)
    raise KeyError("undo")
use_framework("django", in_django, by_cursor)
want_refusal(connection, NO_TRANSACTION)
with raises(KeyError, "own"), in_django() as db:  # the program's error is not replaced
    assert once(db, "nested", ID)
    catch_deadlock(db, by_cursor)
    raise KeyError("own")
with in_pymysql() as bare:
    catch_deadlock(bare, by_cursor)
    want_refusal(bare, NO_TRANSACTION)
use("pymysql", in_pymysql, by_cursor)
use("oracle", in_oracle, by_cursor)
use("oracle-session", sessionmaker(create_engine(URL._replace(scheme="mysql+mysqlconnector").geturl())).begin, by_sqlalchemy)
engine = create_engine(URL._replace(scheme="mysql+pymysql").geturl())
use_framework("session", sessionmaker(engine).begin, by_sqlalchemy)
use_framework("connection", engine.begin, by_sqlalchemy)
with engine.connect() as checker:
    assert checker.scalar(text("SELECT count(*) FROM locks")) == 2
with engine.execution_options(isolation_level="AUTOCOMMIT").begin() as autocommit:
    want_refusal(autocommit, NO_TRANSACTION)
asyncio.run(use_async_clients())
