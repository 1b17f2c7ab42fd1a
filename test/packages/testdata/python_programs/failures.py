"""Fails in the usual ways. SENTRY_DSN and BANK_URL name mocks."""

import asyncio
import logging
import os
import threading
import urllib.request

import aiohttp
import httpx
import requests
import sentry_sdk
from holdfast_mq import App, Message

logging.basicConfig(format="own log: %(levelname)s %(message)s")
sentry_sdk.init()
app = App()
timed_out = threading.Event()


@app.use
def tag(message):
    sentry_sdk.set_tag("from", message.queue)
    yield


@app.on_parked
def report(parked):
    print(f"gave up {parked.message.body.decode()}: {parked.reason}", flush=True)


@app.handler("bugs", declare=True, ladder=[])
def ship(_: str):
    raise KeyError("address")


@app.handler("resets", declare=True, sensitive_keys=["queue:resets"])
def reset(token: str):
    sentry_sdk.add_breadcrumb(message=token)
    raise PermissionError(token)


@app.handler("coroutines", declare=True, ladder=[], timeout="1s")
async def ask_the_bank(_: str):
    await asyncio.Event().wait()


@app.handler("threads", declare=True, ladder=[], timeout="1s")
def wait_for_the_lock(_: str):
    timed_out.wait()
    raise OSError


@logging.getLogger("holdfast_mq").addFilter
def release_thread(record):
    if "threads" in record.getMessage():
        timed_out.set()
    return True


async def get_by_aiohttp(url):
    async with aiohttp.ClientSession(raise_for_status=True) as session:
        await session.get(url)


def get_by_adapter(url):
    session = requests.Session()
    session.mount("http://", requests.adapters.HTTPAdapter(max_retries=requests.adapters.Retry(0, status_forcelist=[429])))
    session.get(url)


CLIENTS = {
    "adapter": get_by_adapter,
    "aiohttp": lambda url: asyncio.run(get_by_aiohttp(url)),
    "httpx": lambda url: httpx.get(url).raise_for_status(),
    "requests": lambda url: requests.get(url).raise_for_status(),
    "urllib": urllib.request.urlopen,
}


@app.handler("clients", declare=True)
def pay(client: str, message: Message):
    CLIENTS[client](f"{os.environ['BANK_URL']}/{client}")
    print(f"{client} has paid on attempt {message.attempt}", flush=True)


app.run()
