"""The names and types of the settings, for type checkers. The holdfast binary checks their values."""

from collections.abc import Sequence
from datetime import timedelta
from typing import Literal, TypedDict

Duration = str | timedelta
# Not Sequence[str], which a single str would satisfy too.
Texts = list[str] | tuple[str, ...]


class AppSettings(TypedDict, total=False):
    """The flags of `holdfast consume` for the whole process. `holdfast consume --help` explains each."""

    check: bool | None
    grace: Duration | None
    listen: str | None
    log: str | None
    log_level: str | None
    namespace: str | None
    output: str | None
    raw_output: bool | None
    release: str | None
    serve: str | None
    serve_required: bool | None
    shared: bool | None
    until_idle: Duration | None
    yes: bool | None


class StoreSettings(TypedDict, total=False):
    """The database of the outbox and the inbox. With it, the app also runs the relay, which publishes the outbox's
    rows, unless relay is False.
    """

    url: str | None
    schema: str | None
    prefix: str | None
    relay: bool | None
    overtake: Texts | None  # for these exchanges, rows do not wait for a failed row with their ordering key
    strict: Texts | None  # for these exchanges, rows wait even for a failed row that they have overtaken before
    optional: Texts | None  # for these exchanges, a row that no queue takes counts as published
    declare: bool | None
    prune: str | Texts | None  # prunes the inbox's records of these names, which the handlers give to Inbox or `once`
    prune_queues: Texts | None  # the queues of other programs that use one of those names
    prune_keep: Duration | None


class Declaration(TypedDict, total=False):
    """What `declare` creates, for a handler and for publish."""

    bind: Texts | None
    exact: bool | None  # adds no type or argument to a RabbitMQ queue, so that other clients can declare it too
    exchange_type: Literal["topic", "direct", "fanout"] | None
    queue_arg: Texts | None
    queue_type: Literal["quorum", "classic"] | None
    transient_exchange: bool | None
    transient_queue: bool | None


class QueueSettings(Declaration, total=False):
    """The flags of `holdfast consume` for one queue.

    The brake pauses a consumer when too many messages fail. A hold is a long wait that spends no attempt, and
    `laps` limits the number of holds. `tries` is the number of calls within one attempt.
    """

    backoff: Sequence[Duration] | None
    batch: int | None
    batch_wait: Duration | None
    brake: float | None
    brake_min: int | None
    brake_probe: Duration | None
    brake_window: Duration | None
    concurrency: int | None
    crashes: int | None  # how many crashes a message may cause before it is parked: set aside for a person
    declare: bool | None
    exhausted: Literal["park", "hold"] | None  # what happens after the last attempt
    health_url: str | None
    hold: Duration | None
    ladder: Sequence[Duration] | None  # another name for backoff
    laps: int | None
    order_by: str | None
    prefetch: int | None
    rate: float | None
    reply_to: Texts | None
    request: bool | None  # the handler's result is sent as a reply
    sensitive_keys: Texts | None  # globs for the keys of messages that may carry secrets
    strict_order: bool | None
    timeout: Duration | None
    tries: int | None
