"""The routes. Each worker of the web server also consumes."""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException, Response
from holdfast_mq import Health, PublishError

from . import billing, mail  # noqa: F401 - they register their handlers
from .messaging import EXCHANGE, Order, app, log

logging.basicConfig(level=logging.INFO)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with app:
        yield


api = FastAPI(lifespan=lifespan)


@api.post("/orders", status_code=202)
async def place(order: Order) -> str:
    try:
        # With the same id each time, the customer can safely try again. The type tells this event from the order's others.
        return await app.publish(order, exchange=EXCHANGE, key=order.key, type="order.placed", id=f"{order.id}/order.placed")
    except PublishError as error:
        log.warning("order %d is not confirmed: %s", order.id, error)
        raise HTTPException(503, "please try again") from error


@api.get("/live")
async def live(response: Response) -> Health:
    health = await app.health()
    response.status_code = 200 if health.live else 503
    return health
