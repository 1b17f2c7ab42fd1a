"""Stores a payment and adds an event to the outbox, once for each order. It connects to DATABASE_URL."""

import os

from holdfast_mq import App, Message, Outage, add_to_outbox, once
from pydantic import BaseModel
from sqlalchemy import create_engine, make_url
from sqlalchemy.exc import OperationalError
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    mapped_column,
    scoped_session,
    sessionmaker,
)

engine = create_engine(make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg"))
session = scoped_session(sessionmaker(engine))


class Base(DeclarativeBase):
    pass


class Payment(Base):
    __tablename__ = "payments"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int]
    amount: Mapped[int]


class Order(BaseModel):
    id: int
    amount: int


app = App()
app.after_message(session.remove)  # or one failure would break the session for all later messages
app.on_stop(engine.dispose)


@app.handler("shop/orders", declare=True)
def bill(order: Order, message: Message) -> None:
    try:
        if once(session, "billing", message):
            session.add(Payment(order_id=order.id, amount=order.amount))
            add_to_outbox(session, "shop", "order.paid", order, ordering_key=order.id)
        session.commit()
    except OperationalError as error:
        raise Outage from error


if __name__ == "__main__":
    app.run()
