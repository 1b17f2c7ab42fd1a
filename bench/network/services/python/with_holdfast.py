import os

from holdfast_mq import App
from work import AT_ONCE, handle

app = App()
app.handler(os.environ["QUEUE"], concurrency=AT_ONCE)(handle)
app.run()
