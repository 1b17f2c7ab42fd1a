"""An engine for an Inbox on MySQL or MariaDB. That for PostgreSQL is in docs/consume/python.md."""

from typing import Any


# Lets MySQL end a statement that waits for a lock, before the handler's timeout. On PostgreSQL, set statement_timeout.
# If a pooler refuses or ignores that option, use ALTER ROLE … SET statement_timeout = '25s'.
def engine_for_mysql(url: str) -> Any:
    from sqlalchemy import create_engine
    limits = {"connect_timeout": 5, "init_command": "SET lock_wait_timeout = 25, innodb_lock_wait_timeout = 25"}
    return create_engine(url, pool_pre_ping=True, pool_timeout=5, connect_args=limits)
