// Publishes inside spans, and wants each handler to continue its span. The argument "own" chooses another propagator than W3C's.
import assert from "node:assert/strict";
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { App } from "holdfast-mq";

const own = {
  fields: () => ["x-span"],
  inject: (context, carrier, setter) => trace.getSpanContext(context) && setter.set(carrier, "x-span", JSON.stringify(trace.getSpanContext(context))),
  extract: (context, carrier, getter) => trace.setSpanContext(context, JSON.parse(getter.get(carrier, "x-span"))),
};
new NodeTracerProvider().register(process.argv[2] === "own" ? { propagator: own } : {});

const idsOf = (span) => ["traceId", "spanId", "traceFlags"].map((name) => span?.spanContext()[name]);
const sent = [];
const received = [];
const app = new App();
const allReceived = new Promise((resolve) => {
  app.handler("traced", { declare: true }, () => received.push(idsOf(trace.getActiveSpan())) === 20 && resolve());
});
await app.start();
while (sent.length < 20) {
  await trace.getTracer("shop").startActiveSpan("route", (span) => app.publish(sent.push(idsOf(span)), { queue: "traced" }));
}
await allReceived;
await app.stop();
assert.deepEqual(received, sent);
