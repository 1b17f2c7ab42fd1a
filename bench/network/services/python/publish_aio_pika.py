import asyncio
import json
import os

from aio_pika import DeliveryMode, Message, connect_robust
from publishing import BODY, QUEUE, keep_publishing


def new_message() -> Message:
    return Message(json.dumps(BODY).encode(), content_type="application/json", delivery_mode=DeliveryMode.PERSISTENT)


async def main() -> None:
    connection = await connect_robust(os.environ["AMQP_URL"])
    channel = await connection.channel(publisher_confirms=True)
    await keep_publishing(lambda: channel.default_exchange.publish(new_message(), QUEUE))


asyncio.run(main())
