"""Publishes inside spans, and wants each handler to continue its span. The argument "own" chooses another propagator than W3C's."""

import asyncio
import sys

from holdfast_mq import App
from opentelemetry import propagate, trace
from opentelemetry.sdk.trace import TracerProvider


def current_ids(context=None):
    ids = trace.get_current_span(context).get_span_context()
    return ids.trace_id, ids.span_id, int(ids.trace_flags.sampled)


class OwnPropagator:
    def inject(self, carrier, context=None, setter=None):
        carrier["x-span"] = " ".join(map(str, current_ids(context)))

    def extract(self, carrier, context=None, getter=None):
        trace_id, span_id, flags = map(int, carrier["x-span"].split())
        return trace.set_span_in_context(trace.NonRecordingSpan(trace.SpanContext(trace_id, span_id, True, trace.TraceFlags(flags))))


if sys.argv[1] == "own":
    propagate.set_global_textmap(OwnPropagator())
tracer = TracerProvider().get_tracer("shop")
app = App()
received = asyncio.Queue()


@app.handler("traced", declare=True)
async def record(_):
    received.put_nowait(current_ids())


async def main():
    async with app:
        for number in range(20):
            with tracer.start_as_current_span("route"):
                sent = current_ids()
                await app.publish(number, queue="traced")
            assert await received.get() == sent


asyncio.run(main())
