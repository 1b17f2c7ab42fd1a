"""Strict mypy fails if a line that is marked has no such error."""

from datetime import timedelta

from holdfast_mq import App, add_to_outbox

app = App(listen=None, grace=timedelta(seconds=5))
app.handler("a", ladder=[], bind=["shop=#"], rate=5, decoder=bytes.decode)
app.handler("a", ladder=["1s", timedelta(minutes=1)])

App(lisen="127.0.0.1:0")  # type: ignore[call-arg]
app.handler("a", concurency=4)  # type: ignore[call-arg]
app.handler("a", timeout=30)  # type: ignore[arg-type]
app.handler("a", bind="shop=#")  # type: ignore[arg-type]
app.publish_blocking("", queue="a", delay=5)  # type: ignore[call-arg]
add_to_outbox(None, "shop", "key", "", mandatory=False)  # type: ignore[call-arg]
assert app.test("a", "").verdict != "parked"  # type: ignore[comparison-overlap]
