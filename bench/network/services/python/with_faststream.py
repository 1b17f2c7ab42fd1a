import asyncio
import os

from faststream import FastStream
from faststream.rabbit import Channel, RabbitBroker, RabbitQueue
from work import AT_ONCE, handle

# By default it would log two lines for each message.
broker = RabbitBroker(os.environ["AMQP_URL"], default_channel=Channel(prefetch_count=AT_ONCE), logger=None)
broker.subscriber(RabbitQueue(os.environ["QUEUE"], declare=False))(handle)
asyncio.run(FastStream(broker).run())
