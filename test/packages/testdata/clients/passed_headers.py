"""Passes the headers of its queue's message on to an exchange, in each way, as they are and as a copy."""

import os
import sys

from clients import connect
from holdfast_mq import App, add_to_outbox

queue, exchange = sys.argv[1:]
app = App(store=os.environ["DATABASE_URL"])


@app.handler(queue, declare=True)
def pass_on(_, message):
    message.headers.update(changed="2", own=message.headers["binary"])
    with connect() as db:
        for name, headers in {"themselves": message.headers, "a copy": {**message.headers}}.items():
            message.publish(f"message.publish of {name}", exchange=exchange, headers=headers)
            app.publish_blocking(f"app.publish of {name}", exchange=exchange, headers=headers)
            add_to_outbox(db, exchange, "", f"the outbox with {name}", headers=headers)


app.run()
