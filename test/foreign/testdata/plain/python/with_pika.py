import logging
import os

import pika
from bank import charge


def handle(body):
    charge(body.decode())


def on_message(channel, method, properties, body):
    try:
        handle(body)
    except Exception:
        logging.getLogger(__name__).exception("message %s has failed", properties.message_id)
        channel.basic_reject(method.delivery_tag, requeue=False)
    else:
        channel.basic_ack(method.delivery_tag)


channel = pika.BlockingConnection(pika.URLParameters(os.environ["BROKER"])).channel()
channel.basic_consume("orders", on_message)
channel.start_consuming()
