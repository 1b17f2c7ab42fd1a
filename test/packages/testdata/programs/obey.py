"""Does what each message says. The argument has the flags and the queues' settings."""

import asyncio
import json
import logging
import multiprocessing
import os
import signal
import sys
import threading

from holdfast_mq import App, Busy, Message, Outage, Park

config = json.loads(sys.argv[1])
if "logging" in config:
    logging.basicConfig(**config["logging"])
app = App(**config.get("flags", {}))
gathered, everybody, released, refused = [], asyncio.Event(), asyncio.Event(), set()
if config.get("traces"):
    from opentelemetry.sdk.trace import TracerProvider


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def charge():
    raise LookupError("no such card")


async def obey(order: str, message: Message):
    say("began", order)
    match order.split()[0]:
        case "crash":
            await asyncio.sleep(0.02)
            os.kill(os.getpid(), signal.SIGKILL)
        case "work":
            await asyncio.sleep(0.03)
        case "gather":
            gathered.append(order)
            if len(gathered) == 16:
                everybody.set()
            await everybody.wait()
        case "wait":
            await released.wait()
        case "block":
            threading.Event().wait()
        case "fork":
            child = multiprocessing.get_context("fork").Process(target=threading.Event().wait)
            child.start()
        case "busy" | "outage" if order not in refused:
            refused.add(order)
            raise Busy(after=1) if order == "busy" else Outage()
        case "fail":
            try:
                charge()
            except LookupError as error:
                raise Park("unpaid") from error
        case "bug":
            charge()
        case "leak":
            raise OSError(f"refused {message.headers['authorization']} at {os.environ['LEAK']}")
        case "explain":
            try:
                await released.wait()
            except asyncio.CancelledError as error:
                raise OSError("the bank is slow") from error
        case "publish":
            with TracerProvider().get_tracer("obey").start_as_current_span("work") as span:
                say("trace", f"{span.get_span_context().trace_id:032x}")
                message.publish({"paid": True}, queue=order.split()[1], type="paid")
    say("done", order, "at attempt", message.attempt)
    return order.upper()


async def obey_all(orders: list[str], messages: list[Message]):
    say("batch of", len(orders))
    return await asyncio.gather(*map(obey, orders, messages), return_exceptions=True)


@app.on_start
async def start():
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, released.set)
    say("started with", os.environ.get("DATABASE_URL"))


async def in_background():
    ended = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, ended.set)
    async with app:
        say("attached in the background")
        await ended.wait()
        say("the last request has ended, live", json.dumps((await app.health()).live))


@app.on_stop
def leak():
    if "LEAK" in os.environ:
        raise OSError("cannot close " + os.environ["LEAK"])


app.on_stop(lambda: say("the stop hook ran"))
for queue, settings in config["queues"].items():
    app.handler(queue, **settings)(obey_all if "batch" in settings else obey)
if config.get("background"):
    asyncio.run(in_background())
else:
    app.run()
