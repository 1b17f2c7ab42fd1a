// The package with its binary, RabbitMQ and real libraries.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const net = require("node:net");
const { text } = require("node:stream/consumers");
const { test } = require("node:test");
const amqplib = require("amqplib");
const axios = require("axios");
const { App, Park } = require("holdfast-mq");
const { eventually, serve } = require("./support");

function newApp(t, options) {
  const logged = [];
  const parked = [];
  const app = new App({ logger: { error: (line) => logged.push(line) }, ...options }).onParked((entry) => parked.push(entry));
  t.after(() => app.stop());
  return { app, logged, parked };
}

test("publishing is confirmed and in order, before the start and after the stop too", async (t) => {
  const { app } = newApp(t);
  const send = (body) => app.publish(body, { queue: "out", declare: true });
  const ids = await Promise.all(Array.from({ length: 100 }, (_, i) => send(i)));
  await app.handler("idle", { declare: true }, () => {}).start();
  ids.push(...(await Promise.all([send(Buffer.alloc(5 << 20)), app.stop()])).slice(0, 1));
  ids.push(await send("late"));
  const connection = await amqplib.connect(process.env.HOLDFAST_BROKER);
  t.after(() => connection.close());
  const channel = await connection.createChannel();
  for (const id of ids) assert.equal((await channel.get("out", { noAck: true })).properties.messageId, id);
  await assert.rejects(app.publish(1, { queue: "missing" }), { name: "PublishError", outcomeUnknown: false });
  await assert.rejects(new App({ lisen: "x" }).publish(1, { queue: "out" }), { name: "PublishError", outcomeUnknown: false });
});

test("the app starts with the broker away, and works whenever it is there", async (t) => {
  const url = new URL(process.env.HOLDFAST_BROKER);
  const { port, hostname } = url;
  const sockets = [];
  let away = true;
  const proxy = net.createServer((socket) => {
    if (away) return socket.destroy();
    const upstream = net.connect(port, hostname).on("error", () => socket.destroy());
    sockets.push(socket.on("error", () => upstream.destroy()), upstream);
    socket.pipe(upstream).pipe(socket);
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  url.host = `127.0.0.1:${proxy.address().port}`;
  const { app } = newApp(t, { broker: String(url) });
  const seen = [];
  await app.handler("away", { declare: true }, (body) => seen.push(body)).start();
  const { live, ready } = await app.health();
  assert.deepEqual([live, ready], [true, false]);
  await assert.rejects(app.publish(0, { queue: "away", timeout: 1 }), { name: "PublishError", outcomeUnknown: false });
  away = false;
  await eventually(async () => (await app.health()).ready);
  await app.publish(1, { queue: "away" });
  await eventually(() => seen.includes(1));
  sockets.forEach((socket) => socket.unpipe());
  await assert.rejects(app.publish(2, { queue: "away", timeout: 1 }), { outcomeUnknown: true });
  sockets.forEach((socket) => socket.destroy());
  await eventually(() => app.publish(3, { queue: "away" }).catch(() => false));
  await eventually(() => seen.includes(3));
  assert.ok(!seen.includes(0));
});

test("a 429 or 503 of axios costs no attempt", async (t) => {
  const statuses = [429, 503, 200];
  const address = await serve(t, (_, response) => response.writeHead(statuses.shift(), { "Retry-After": "1" }).end());
  const { app } = newApp(t);
  let attempt;
  await app.handler("busy", { declare: true }, (_, message) => axios.get(`http://${address}`, { proxy: false }).then(() => (attempt = message.attempt))).start();
  await app.publish(1, { queue: "busy", declare: true });
  assert.equal(await eventually(() => attempt), 1);
});

test("a failure while the health check fails costs no attempt", async (t) => {
  const { app } = newApp(t);
  const attempts = [];
  let badChecks = 0;
  app.healthCheck(() => badChecks-- <= 0);
  app.handler("outage", { declare: true }, (_, message) => {
    attempts.push(message.attempt);
    if (attempts.length > 1) return;
    badChecks = 3;
    throw new Error("no database");
  });
  await app.start();
  await app.publish(1, { queue: "outage", declare: true });
  await eventually(() => attempts.length === 2);
  assert.deepEqual(attempts, [1, 1]);
});

test("a timeout shows where the handler waited", async (t) => {
  const { app, logged, parked } = newApp(t);
  const askTheBank = async (signal) => await once(process, "never", { signal });
  const finishedStep = async () => await null;
  app.handler("slow", { declare: true, timeout: "1s", backoff: ["1s"] }, async (_, { signal }) => {
    await finishedStep();
    await askTheBank(signal);
  });
  await app.start();
  await app.publish(1, { queue: "slow", declare: true });
  const { error } = await eventually(() => parked[0]);
  assert.match(error, /^.*\n {4}at askTheBank/);
  assert.match(logged[0], /out of time\n.*service\.js/);
});

test("the error of a sensitive message stays out of the log", async (t) => {
  const { app, logged } = newApp(t);
  await app.handler("reset", { declare: true, sensitiveKeys: ["queue:reset"] }, ({ token }) => new Park(token)).start();
  await app.publish({ token: "hunter2" }, { queue: "reset", declare: true });
  assert.doesNotMatch(await eventually(() => logged[0]), /hunter2/);
});

test("the logger, Sentry and onParked get the reason, and no credentials", async (t) => {
  const envelopes = [];
  const address = await serve(t, async (request, response) => {
    const body = await text(request);
    if (request.url === "/ship") return response.writeHead(422, { "content-type": "application/json" }).end('{"message":"out of stock"}');
    envelopes.push(body);
    response.end();
  });
  const Sentry = require("@sentry/node");
  Sentry.init({ dsn: `http://key@${address}/1` });
  const token = crypto.randomUUID();
  const { app, logged, parked } = newApp(t);
  app.handler("ship", { declare: true, ladder: [] }, async function ship() {
    await axios.post(`http://${address}/ship`, { token }, { headers: { authorization: token }, proxy: false });
  });
  app.handler("login", { declare: true, sensitiveKeys: ["queue:login"] }, async () => {
    Sentry.setUser({ id: "alice" });
    await axios.get(`http://${address}/${token}`, { proxy: false });
    throw new Park(token);
  });
  await app.start();
  await app.publish(1, { queue: "login" });
  assert.ok(!(await eventually(() => envelopes.find((body) => body.includes('"exception"')))).includes(token));
  envelopes.length = 0;
  logged.length = 0;
  const id = await app.publish(1, { queue: "ship", declare: true });
  assert.equal((await eventually(() => parked[0])).message.id, id);
  const envelope = await eventually(() => envelopes.find((body) => body.includes('"exception"')));
  const event = JSON.parse(envelope.split("\n")[2]);
  assert.deepEqual([event.exception.values.at(-1).type, event.tags.holdfast, event.user?.id], ["AxiosError", "ship", undefined]);
  for (const report of [logged[0], parked[0].error, envelope]) {
    assert.match(report, /422: out of stock/);
    assert.match(report, /service\.js/);
    assert.ok(!report.includes(token));
  }
  await Sentry.close();
});
