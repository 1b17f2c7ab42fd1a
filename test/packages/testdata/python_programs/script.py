"""Publishes from every kind of place, and ends without closing anything."""

import asyncio
import multiprocessing
import os
import sys
from concurrent.futures import ThreadPoolExecutor

from holdfast_mq import App

app = App()


def send(body):
    return app.publish_blocking(body, queue="out", id=body, declare=True, timeout=60)


def fork(body):
    child = multiprocessing.get_context("fork").Process(target=send, args=[body])
    child.start()
    child.join()


async def from_loop(name):
    await asyncio.gather(*(app.publish("", queue="out", id=f"{name} {n}", timeout=60) for n in range(64)))
    await asyncio.to_thread(send, f"{name} thread")
    send(f"{name} blocking")
    fork(f"{name} child")


async def while_running():
    async with app:
        await from_loop("running")


with ThreadPoolExecutor(8) as pool:
    list(pool.map(send, [f"thread {n}" for n in range(8)]))
if os.fork() == 0:
    send("child")
    sys.exit()  # with the exit hooks, which must spare the parent's binary
os.wait()
asyncio.run(from_loop("alone"))
app.on_start(lambda: send("on_start"))
app.on_stop(lambda: send("on_stop"))
asyncio.run(while_running())
app.publish_blocking(bytes(5 << 20), queue="out", id="large", timeout=60)
