// Does what each message says. The argument has the flags and the queues' settings.
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
const { App, Busy, Outage, Park } = require("holdfast-mq");

const config = JSON.parse(process.argv[2]);
const app = new App(config.flags);
const gathered = [];
const refused = new Set();
const traces = config.traces && new (require("@opentelemetry/sdk-trace-node").NodeTracerProvider)();
traces?.register();

function charge() {
  throw new RangeError("no such card");
}

function refuseOnce(error) {
  if (refused.has(error.name)) return;
  refused.add(error.name);
  throw error;
}

const actions = {
  crash: () => sleep(20).then(() => process.kill(process.pid, "SIGKILL")),
  work: () => sleep(30),
  gather: () => new Promise((resolve) => gathered.push(resolve) === 16 && gathered.forEach((release) => release())),
  wait: ({ signal }) => once(process, "SIGUSR2", { signal }),
  block: () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0),
  busy: () => refuseOnce(new Busy("", { after: 1 })),
  outage: () => refuseOnce(new Outage()),
  fail() {
    try {
      charge();
    } catch (cause) {
      throw new Park("unpaid", { cause });
    }
  },
  bug: () => charge(),
  leak: ({ headers }) => Promise.reject(new Error(`refused ${headers.authorization} at ${process.env.LEAK}`)),
  explain: ({ signal }) => once(process, "SIGUSR2", { signal }).catch((cause) => Promise.reject(new Error("the bank is slow", { cause }))),
  publish: (message, queue) =>
    traces.getTracer("obey").startActiveSpan("work", (span) => {
      console.log("trace", span.spanContext().traceId);
      message.publish({ paid: true }, { queue, type: "paid" });
    }),
};

async function obey(order, message) {
  const [action, argument] = order.split(" ");
  console.log("began", order);
  await actions[action]?.(message, argument);
  console.log("done", order, "at attempt", message.attempt);
  return order.toUpperCase();
}

function obeyAll(orders, messages) {
  console.log("batch of", orders.length);
  return orders.map((order, i) => obey(order, messages[i]));
}

app.onStart(() => console.log("started with", process.env.DATABASE_URL));
app.onStop(() => process.env.LEAK && Promise.reject(new Error(`cannot close ${process.env.LEAK}`)));
app.onStop(() => console.log("the stop hook ran"));
for (const [queue, settings] of Object.entries(config.queues)) {
  app.handler(queue, { body: "text", ...settings }, settings.batch ? obeyAll : obey);
}
const server = setInterval(() => {}, 1000); // keeps the process alive
if (config.background) {
  process.on("SIGTERM", async () => {
    await sleep(30);
    console.log("the last request has ended, live", (await app.health()).live);
    await app.stop();
    clearInterval(server);
  });
  app.start().then(() => console.log("attached in the background"));
} else {
  app.run();
}
