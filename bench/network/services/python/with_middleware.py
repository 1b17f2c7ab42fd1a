import os
from collections.abc import Iterator

from holdfast_mq import App, Message
from work import AT_ONCE, handle

app = App()


@app.use
def around(_message: Message) -> Iterator[None]:
    yield


app.handler(os.environ["QUEUE"], concurrency=AT_ONCE)(handle)
app.run()
