"""Parks each message of "gone", with a hook that waits for the file $RELEASE. "batches" discards one message."""

import os
import time

from holdfast_mq import App, Discard, Park, Parked

app = App()


def say(text: str) -> None:
    os.write(1, f"{text}\n".encode())


@app.handler("gone", declare=True, concurrency=2)
def deliver(_: str) -> None:
    raise Park("the endpoint is gone")


@app.handler("batches", declare=True, batch=9, batch_wait="1s")
def save(orders: list[str]) -> None:
    say(f"batch of {len(orders)}")
    if "spam" in orders:
        raise Discard
    for order in orders:
        say(f"saved {order}.")


@app.on_parked
def give_up(parked: Parked) -> None:
    while not os.path.exists(os.environ["RELEASE"]):
        time.sleep(0.02)
    time.sleep(0.3)  # the work of a hook, of which a burst has more than a few seconds
    say(f"gave up {parked.message.id}.")


app.on_stop(lambda: say("the stop hook ran"))
app.run()
