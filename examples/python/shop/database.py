"""The tables. Run this module to create them."""

import asyncio
import os

import asyncpg
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

engine = create_async_engine(
    "postgresql+asyncpg://",
    # asyncpg reads the same URL as holdfast does, with options such as sslmode. The server ends a statement behind a lock.
    async_creator=lambda: asyncpg.connect(os.environ["DATABASE_URL"], server_settings={"statement_timeout": "25s"}),
    pool_pre_ping=True,
)
Session = async_sessionmaker(engine)


class Base(DeclarativeBase):
    pass


class Payment(Base):
    __tablename__ = "payments"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int]
    amount: Mapped[int]


async def create_tables() -> None:
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    await engine.dispose()


if __name__ == "__main__":
    asyncio.run(create_tables())
