"""What a handler with an Inbox needs of its transaction, whichever client of a database has begun it."""

from typing import Any

NEEDS_ASYNC_HANDLER = "the inbox's database is async, so its handler must be an async def"
NEEDS_PLAIN_HANDLER = "the inbox's database is not async, so its handler must be a plain def"
SHARED_CONNECTION = "calls would share this connection: give Inbox a pool, an engine, or a function that opens a connection"


class OwnedTransaction:
    """An open transaction. The package's own statements go to connection, and the handler gets for_handler."""

    def __init__(self, connection: Any, for_handler: Any, is_mysql: bool) -> None:
        self.connection = connection
        self.for_handler = for_handler
        self.is_mysql = is_mysql
        self.is_committed = False  # set only where the program's code can still run, and fail, after the commit

    def finish_handler(self) -> None:
        """Runs after the handler has returned. It raises if the handler has tried to end the transaction."""

    async def finish_handler_async(self) -> None:
        self.finish_handler()

    def abandon_handler(self) -> Any:
        """Runs after the call has failed, and returns a connection that still sends statements."""
        return self.connection

    async def abandon_handler_async(self) -> Any:
        return self.abandon_handler()
