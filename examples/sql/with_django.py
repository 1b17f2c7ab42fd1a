"""A Django view behind the sidecar. It stores a payment and adds an event to the outbox, once for each message."""

import json
import os
import sys
from wsgiref.simple_server import make_server

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, models, transaction
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"], "CONN_MAX_AGE": None}},
    MIDDLEWARE=["django.middleware.csrf.CsrfViewMiddleware"],
    ROOT_URLCONF=__name__,
)
application = get_wsgi_application()


class Payment(models.Model):
    order_id = models.IntegerField()
    amount = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "payments"


@csrf_exempt
def order_placed(request: HttpRequest) -> HttpResponse:
    order = json.loads(request.body)
    message_id = request.headers["Holdfast-Message-Id"].encode("latin-1").decode()  # the server has read UTF-8 as Latin-1
    place = [request.headers.get("Holdfast-Queue"), request.headers.get("Holdfast-Inbox-Type")]
    with transaction.atomic(), connection.cursor() as sql:
        sql.execute("SELECT holdfast.once('billing', %s, %s, %s)", [message_id, *place])
        if sql.fetchone()[0]:
            Payment.objects.create(order_id=order["id"], amount=order["amount"])
            sql.execute("SELECT holdfast.add('shop', 'order.paid', %s, ordering_key => %s)", [json.dumps(order), order["id"]])
    return HttpResponse()


urlpatterns = [path("", order_placed)]


def main() -> None:
    make_server("127.0.0.1", int(sys.argv[1]), application).serve_forever()


if __name__ == "__main__":
    main()
