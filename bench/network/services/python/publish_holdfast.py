import asyncio

from holdfast_mq import App
from publishing import BODY, QUEUE, keep_publishing

app = App()
asyncio.run(keep_publishing(lambda: app.publish(BODY, queue=QUEUE)))
