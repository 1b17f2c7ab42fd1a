"""Makes the usual mistakes with the bare once, in each message's first attempt. A body is WAY/NUMBER.

The arguments are the queue, and whether this is the process after a deploy.
"""

import os
import sys
import threading

import clients
from holdfast_mq import App, Message, Parked, once
from sqlalchemy import create_engine, orm, text

app = App(grace="1s")
Session = orm.sessionmaker(create_engine(clients.url_for("pymysql" if clients.ON_MYSQL else "psycopg")))
forgotten = {}


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


@app.handler(sys.argv[1], backoff=["100ms"] * 4, declare=True)
def handle(body: str, message: Message) -> None:
    way, number = body.split("/")
    mistake = way if message.attempt == 1 and sys.argv[2] == "before" else ""
    if number in forgotten:
        forgotten.pop(number).close()
    session = Session()
    if once(session, "billing", message, done_at_commit=way == "done_at_commit"):
        if way == "goes_on_after_a_rollback":
            session.rollback()
        session.execute(text(f"INSERT INTO payments (order_id) VALUES ({number})"))
    if mistake == "leaves_it_open":
        forgotten[number] = session
        return
    if mistake in ("rolls_back", "done_at_commit"):
        session.rollback()
    elif mistake != "closes":
        session.commit()
    session.close()
    if mistake == "hangs":
        say("committed")
        threading.Event().wait()
    if not mistake or way in ("commits", "goes_on_after_a_rollback"):
        say(f"returned {body}")


@app.on_parked
def report(parked: Parked) -> None:
    say(f"{parked.message.id} is parked as {parked.reason}")


app.run()
