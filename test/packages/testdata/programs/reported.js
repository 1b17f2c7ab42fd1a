// Fails with credentials in many places, and prints each event that Sentry's SDK would send.
const Sentry = require("@sentry/node");
const { App } = require("holdfast-mq");

const { KEY, LEAK, TOKEN } = process.env;

const transport = () => ({
  flush: async () => true,
  async send([, items]) {
    for (const [{ type }, event] of items) if (type === "event") process.stdout.write(`sentry: ${JSON.stringify(event)}\n`);
    return {};
  },
});
Sentry.init({ dsn: "http://key@127.0.0.1/1", transport });
// The SDK's own collection of variables needs an inspector, and misses the errors of its first moments.
Sentry.getClient().addEventProcessor((event) => {
  for (const { stacktrace } of event.exception.values) stacktrace.frames.at(-1).vars = { token: TOKEN };
  return event;
});

const app = new App({ logLevel: "error", logger: { error() {} } });
app.handler("a", { backoff: [], exhausted: "park" }, function charge(order, { headers }) {
  const data = { bare: KEY, headers: { "X-Token": TOKEN }, count: 1n };
  data.itself = data;
  if (process.argv[2] === "unmasked") data.toJSON = () => JSON.parse("{"); // so that the event cannot go to the binary
  Sentry.setTag("shop", "acme");
  Sentry.addBreadcrumb({ message: `GET /rates?api_key=${KEY}`, data });
  if (!order.leaks) throw new RangeError("no such card");
  throw new Error(`401 for /charge?api_key=${KEY} with ${headers.authorization}`, { cause: new Error(`no route to ${LEAK}`) });
});
app.onParked(({ message }) => {
  if (process.argv[2] === "unmasked") process.env.HOLDFAST_BINARY += "-missing"; // no further process of the binary can start
  throw new TypeError(`cannot mail ${message.headers.authorization}`);
});
app.run();
