"""Stores a payment and adds an event to the outbox, once for each order. It connects by PGHOST, PGDATABASE and so on."""

import os
from collections.abc import Iterator

import django
from django.conf import settings
from django.db import OperationalError, close_old_connections, connection, models
from django.db.backends.base.base import BaseDatabaseWrapper
from holdfast_mq import App, Inbox, Message, Outage, add_to_outbox
from pydantic import BaseModel

# In a project, set DJANGO_SETTINGS_MODULE instead, and import your models after setup.
database = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": os.environ["PGDATABASE"],
    "CONN_MAX_AGE": 600,
    "OPTIONS": {"options": "-c statement_timeout=25s"},  # the server ends a statement behind a lock
}
settings.configure(DATABASES={"default": database})
django.setup()


class Payment(models.Model):
    order_id = models.IntegerField()
    amount = models.IntegerField()

    class Meta:
        app_label = "billing"
        db_table = "payments"


class Order(BaseModel):
    id: int
    amount: int


app = App()
app.after_message(close_old_connections)


@app.use
def wait_for_database(_: Message) -> Iterator[None]:
    try:
        yield
    except OperationalError as error:
        raise Outage from error


@app.handler("shop/orders", inbox=Inbox("billing", connection), declare=True, concurrency=4)
def bill(db: BaseDatabaseWrapper, order: Order) -> None:
    Payment.objects.create(order_id=order.id, amount=order.amount)
    add_to_outbox(db, "payments", "payments.made", order, ordering_key=order.id)


if __name__ == "__main__":
    app.run()
