"""The page's handler, whose helper commits and then fails at each first attempt."""
# ruff: noqa: F401 (the sample uses them)

from clients import ON_MYSQL, url_for
from holdfast_mq import App, add_to_outbox, atomic_session, once
from pydantic import BaseModel
from sqlalchemy import create_engine, orm, text

Session = orm.sessionmaker(create_engine(url_for("pymysql" if ON_MYSQL else "psycopg")))
app = App()


class Order(BaseModel):
    id: int


@app.handler("orders", declare=True, backoff=["1s"])
def bill(order: Order, message):
    def pay(session, order):
        session.execute(text(f"INSERT INTO payments (order_id) VALUES ({order.id})"))
        session.commit()
        if message.attempt == 1:
            raise TimeoutError("the tax service is slow")

    # body of: def bill(
    print("billed order", order.id, flush=True)


app.run()
