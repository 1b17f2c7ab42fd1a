"""A loop that acknowledges each message."""
import os

import pika
from work import handle

channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
channel.basic_qos(prefetch_count=100)
for method, _, body in channel.consume(os.environ["QUEUE"]):
    handle(body)
    channel.basic_ack(method.delivery_tag)
