"""A whole service: FastAPI takes an order, a handler bills it once, and mail follows through the outbox.

    pip install fastapi uvicorn httpx 'sqlalchemy[asyncio]' asyncpg    # and holdfast-mq
    export HOLDFAST_BROKER=embedded:data DATABASE_URL=postgres://…
    holdfast migrate && python -m shop.database
    uvicorn shop.web:api --reload
    curl localhost:8000/orders --json '{"id":1,"amount":5}'

`python -m unittest shop.test_shop` needs the database, but no broker.
"""
