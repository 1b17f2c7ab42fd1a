"""The orders whose id begins with "hangs" never end their transaction, and fill SQLAlchemy's default pool. The health check uses that pool."""

import os
import threading

from holdfast_mq import App
from sqlalchemy import create_engine, make_url, text

engine = create_engine(make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg"))
app = App(grace="5s")


@app.health_check
def ask_database():
    with engine.connect() as connection:
        connection.execute(text("SELECT 1"))


@app.handler("shop/orders", concurrency=16, timeout="3s", backoff=["1s"])
def pay(order: str):
    with engine.begin() as connection:
        connection.execute(text(f"INSERT INTO {os.environ['TABLE']} VALUES (:id)"), {"id": order})
        if order.startswith("hangs"):
            threading.Event().wait()


app.run()
