"""Stores a payment and adds an event to the outbox, once for each order. It connects by PGHOST, PGDATABASE and so on."""

import os

import django
from django.conf import settings
from django.db import (
    OperationalError,
    close_old_connections,
    connection,
    models,
    transaction,
)
from holdfast_mq import App, Message, Outage, add_to_outbox, once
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


@app.handler("shop/orders", declare=True, concurrency=4)
def bill(order: Order, message: Message) -> None:
    try:
        with transaction.atomic():
            if once(connection, "billing", message):
                Payment.objects.create(order_id=order.id, amount=order.amount)
                add_to_outbox(connection, "payments", "payments.made", order, ordering_key=order.id)
    except OperationalError as error:
        raise Outage from error


if __name__ == "__main__":
    app.run()
