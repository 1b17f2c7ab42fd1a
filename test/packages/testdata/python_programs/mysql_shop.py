"""A Django service. "produce" places orders until the shop closes, and "consume" ships them."""

import random
import sys
import time
from uuid import uuid4

from django.db import Error, close_old_connections, connection, models, transaction
from holdfast_mq import App, Message, add_to_outbox, once
from mysql_support import set_up_django

set_up_django()

CUSTOMERS = range(1, 7)
DEADLOCK = 1213


class Table(models.Model):
    class Meta:
        abstract = True
        app_label = "shop"


class Customer(Table):
    orders = models.IntegerField(default=0)


class Order(Table):
    token = models.CharField(max_length=32, db_index=True)
    customer = models.IntegerField()
    number = models.IntegerField()


class Shipment(Table):
    """It has no unique key, so a repeated effect shows."""

    token = models.CharField(max_length=32, db_index=True)


class Shelf(Table):
    pass


class Incident(Table):
    kind = models.CharField(max_length=32, db_index=True)


class Cancelled(Exception):
    pass


def create():
    with connection.schema_editor() as editor:
        for model in (Customer, Order, Shipment, Shelf, Incident):
            editor.create_model(model)
    for number in CUSTOMERS:
        Customer.objects.create(id=number)
        Shelf.objects.create(id=number)


def place_order():
    first, second = random.sample(CUSTOMERS, 2)  # locked in any order, which makes deadlocks
    customer = Customer.objects.select_for_update().get(id=first)
    customer.orders += 1
    customer.save()
    order = Order.objects.create(token=uuid4().hex, customer=first, number=customer.orders)
    careless = random.random() < 0.5
    if careless:
        try:
            Customer.objects.select_for_update().get(id=second)
        except Error as error:
            if error.args[0] != DEADLOCK:
                raise
    add_to_outbox(connection, "", "orders", {"token": order.token}, ordering_key=first, type="placed")
    if not careless:
        Customer.objects.select_for_update().get(id=second)
    if random.random() < 0.1:
        raise Cancelled


def try_order():
    try:
        with transaction.atomic():
            place_order()
    except Cancelled:
        Incident.objects.create(kind="cancelled")
    except RuntimeError:
        Incident.objects.create(kind="caught deadlock")
    except Error as error:
        if error.args[0] != DEADLOCK:
            raise
        Incident.objects.create(kind="producer's deadlock")


def produce():
    while True:
        try:
            if Incident.objects.filter(kind="closed").exists():
                return
            if Order.objects.count() - Shipment.objects.count() < 50:  # so that each fault meets new orders, not an old backlog
                try_order()
                continue
        except Error:
            connection.close()
        time.sleep(0.2)


def ship(order: dict, message: Message):
    while True:
        try:
            with transaction.atomic():
                if once(connection, "shipping", message):
                    Shipment.objects.create(token=order["token"])
                    for shelf in random.sample(CUSTOMERS[:3], 2):
                        Shelf.objects.select_for_update().get(id=shelf)
            return
        except Error as error:
            if error.args[0] != DEADLOCK:
                raise
            Incident.objects.create(kind="consumer's deadlock")


def consume():
    app = App()
    app.after_message(close_old_connections)
    app.handler("orders", concurrency=6, order_by="ordering_key", strict_order=True, ladder=["1s"], exhausted="hold", hold="2s")(ship)
    app.run()


print("seed", sys.argv[1:], flush=True)
random.seed(" ".join(sys.argv[1:]))
{"create": create, "produce": produce, "consume": consume}[sys.argv[1]]()
