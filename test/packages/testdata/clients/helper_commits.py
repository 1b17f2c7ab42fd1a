"""A handler with once, whose helper commits and then fails at each first attempt."""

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

    with atomic_session(Session) as session:
        if once(session, "billing", message):
            pay(session, order)    # your own changes
            add_to_outbox(session, "payments", "payments.made", order, ordering_key=order.id)
    print("billed order", order.id, flush=True)


app.run()
