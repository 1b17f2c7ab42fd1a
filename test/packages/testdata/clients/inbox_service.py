"""Consumes orders, whose bodies are WAY/NUMBER, with more calls than its pool has connections."""

import threading

from clients import ON_MYSQL, url_for
from holdfast_mq import App, Inbox
from sqlalchemy import create_engine, text

app = App()
inbox = Inbox("billing", create_engine(url_for("pymysql" if ON_MYSQL else "psycopg"), pool_size=2, max_overflow=0))
has_timed_out = threading.Event()


@app.use
def after_commit(message):
    if message.id.startswith("late/") and message.attempt > 1:
        has_timed_out.set()
    yield
    if message.id.startswith("middleware_fails/") and message.attempt == 1:
        raise RuntimeError("the answer to the commit is lost")
    print("handled", message.id, flush=True)


@app.handler("orders", inbox=inbox, declare=True, concurrency=8, timeout="2s", backoff=["100ms"] * 20)
def bill(session, body: str):
    way, number = body.split("/")
    session.execute(text(f"INSERT INTO payments (order_id) VALUES ({number})"))
    if way == "late":
        has_timed_out.wait(10)
    if way == "sends_commit":
        session.execute(text("COMMIT"))


app.run()
