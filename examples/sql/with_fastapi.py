"""A FastAPI route behind the sidecar. It stores a payment and adds an event to the outbox, once for each message."""

import sys
from typing import Any

import uvicorn
from fastapi import FastAPI, Header
from sqlalchemy import cast, create_engine, func, select
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker


class Base(DeclarativeBase):
    pass


class Payment(Base):
    __tablename__ = "payments"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int]
    amount: Mapped[int]


engine = create_engine("postgresql+psycopg://")
Session = sessionmaker(engine)
app = FastAPI()


@app.post("/")
def order_placed(
    order: dict[str, Any],
    holdfast_message_id: str = Header(),
    holdfast_queue: str = Header(""),
    holdfast_inbox_type: str = Header(""),
) -> None:
    message_id = holdfast_message_id.encode("latin-1").decode()  # the server has read UTF-8 as Latin-1
    # The connection owns the transaction, so a helper's commit or rollback of the session ends only a savepoint.
    with engine.begin() as db, Session(bind=db, join_transaction_mode="create_savepoint") as session:
        if db.scalar(select(func.holdfast.once("billing", message_id, holdfast_queue, holdfast_inbox_type))):
            session.add(Payment(order_id=order["id"], amount=order["amount"]))
            session.execute(select(func.holdfast.add("shop", "order.paid", cast(order, JSONB), order["id"])))
            session.commit()  # without this, only the record is stored, and the message is lost


def main() -> None:
    uvicorn.run(app, host="127.0.0.1", port=int(sys.argv[1]))


if __name__ == "__main__":
    main()
