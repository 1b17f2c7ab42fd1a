// Handlers that acknowledge by hand, with and without noAck: false.
const { newService } = require("./nestjs-support");
const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { test } = require("node:test");
const { setImmediate: nextTurn } = require("node:timers/promises");
const { ClientRMQ, EventPattern, MessagePattern } = require("@nestjs/microservices");
const { App } = require("holdfast-mq");
const { HoldfastServer } = require("holdfast-mq/nestjs");
const { lastValueFrom } = require("rxjs");
const { eventually } = require("./support");

const event = EventPattern("placed");
const ack = (context) => context.getChannelRef().ack(context.getMessage());
const nack = (context, requeue) => context.getChannelRef().nack(context.getMessage(), false, requeue);
const later = (settle) => (_, context) => void setImmediate(() => settle(context));
const numbers = [...Array(25).keys()];

/** Resolves to a function that runs an event without a broker, and to the warnings. */
async function withoutBroker(t, options, handle) {
  const app = new App();
  const warnings = [];
  const logger = { log() {}, error() {}, warn: (text) => warnings.push(text) };
  await newService(t, new HoldfastServer(app, { queue: "q", ...options }), [[handle, event]], undefined, logger);
  return { warnings, run: async (data = 1) => (await app.test("q", { pattern: "placed", data })).verdict };
}

function rules() {
  for (const [name, verdict, handle] of [
    ["an ack", "done", (_, context) => ack(context)],
    ["a late ack", "done", later(ack)],
    ["a late nack", "park", later((context) => nack(context, false))],
    ["a late nack that requeues", "retry", later(nack)],
    ["a late reject", "park", later((context) => context.getChannelRef().reject(context.getMessage(), false))],
    ["an error without an ack", "retry", () => Promise.reject(new Error("no such card"))],
    ["an error after an ack", "retry", (_, context) => ack(context) ?? Promise.reject(new Error("no such card"))],
  ]) {
    test(`with the option, ${name}`, async (t) => {
      const { run, warnings } = await withoutBroker(t, { noAck: false }, handle);
      assert.equal(await run(), verdict);
      assert.deepEqual(warnings, []);
    });
  }

  test("an ack means the message that it names, on whichever channel", async (t) => {
    const contexts = [];
    const { run } = await withoutBroker(t, { noAck: false }, (_, context) => void contexts.push(context));
    const verdicts = Promise.all([run(), run(), run(), run()]);
    await eventually(() => contexts.length === 4);
    const channel = contexts[3].getChannelRef();
    channel.nack(contexts[0].getMessage(), false, false);
    channel.ack({ ...contexts[2].getMessage() }, true);
    await nextTurn();
    nack(contexts[3], true);
    assert.deepEqual(await verdicts, ["park", "done", "done", "retry"]);
  });

  const takesChannel = (_, context) => void context.getChannelRef();
  const takesAndAcksLater = (data, context) => takesChannel(data, context) ?? later(ack)(data, context);
  for (const [name, noAck, handle, verdict] of [
    ["no channel", undefined, () => {}, "done"],
    ["an ack", undefined, (_, context) => ack(context), "done"],
    ["a late ack", undefined, takesAndAcksLater, "done"],
    ["a channel without an ack", undefined, takesChannel, "park"],
    ["a channel without an ack", true, takesChannel, "done"],
    ["a channel without an ack", false, takesChannel, "retry"],
    ["a handler that is out of time", undefined, (data, context) => takesChannel(data, context) ?? once(context.message.signal, "abort"), "retry"],
  ]) {
    test(`with noAck ${noAck}, ${name} means ${verdict}`, async (t) => {
      const { run, warnings } = await withoutBroker(t, { noAck, timeout: verdict === "done" ? "1m" : "1s" }, handle);
      assert.equal(await run(), verdict);
      assert.deepEqual(warnings, []);
    });
  }

  test("without the option, a handler that has acknowledged once must always", async (t) => {
    const { run } = await withoutBroker(t, { timeout: "1s" }, (succeeds, context) => succeeds && ack(context));
    assert.deepEqual([await run(true), await run(false)], ["done", "park"]);
  });

  test("without the option, a handler that takes the channel only to nack need not acknowledge", async (t) => {
    const { run } = await withoutBroker(t, {}, (succeeds, context) => succeeds || nack(context, true));
    assert.deepEqual([await run(false), await run(true)], ["retry", "done"]);
  });

  test("a handler that takes the channel only after it has returned gets one warning", async (t) => {
    const { run, warnings } = await withoutBroker(t, {}, later(ack));
    for (let i = 0; i < 3; i++) assert.equal(await run(), "done");
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], /"placed" returns before its ack/);
  });

  test("without the option, a handler that was late once is waited for", async (t) => {
    const { run } = await withoutBroker(t, { noAck: true }, (fails, context) => void setImmediate(() => (fails ? nack(context, false) : ack(context))));
    await run(false);
    await nextTurn();
    assert.equal(await run(true), "park");
  });

  test("the option is refused where it would do nothing", () => {
    assert.throws(() => new HoldfastServer(new App(), { groupId: "g", noAck: false }), /noAck needs queue/);
    assert.throws(() => new HoldfastServer(new App(), { queue: "q", noAck: "false" }), /true or false/);
  });
}

async function serve(t, queue, methods, options, app = new App()) {
  const nest = await newService(t, new HoldfastServer(app, { queue, declare: true, noAck: false, concurrency: 8, ...options }), methods);
  await nest.listen();
  return nest;
}

function newClient(t, queue) {
  const client = new ClientRMQ({ urls: [process.env.HOLDFAST_BROKER], queue });
  t.after(() => client.close());
  return client;
}

async function emitAll(t, queue) {
  const client = newClient(t, queue);
  for (const n of numbers) await lastValueFrom(client.emit("placed", n));
}

async function saveTheRest(t, queue, saved) {
  await serve(t, queue, [[(n, context) => saved.push(n) && ack(context), event]]);
  await eventually(() => saved.length >= numbers.length);
  assert.deepEqual(saved.toSorted((a, b) => a - b), numbers);
}

function withheld() {
  test("events without an ack outlive a stop", async (t) => {
    const saved = [];
    let caught = 0;
    const handle = (n, context) => (n < 5 ? saved.push(n) && ack(context) : caught++);
    const app = new App({ grace: "1s" });
    await serve(t, "stopped", [[handle, event]], {}, app);
    await emitAll(t, "stopped");
    await eventually(() => caught >= 8);
    await app.stop();
    assert.equal(caught, 8); // each has kept its slot
    await saveTheRest(t, "stopped", saved);
  });

  test("an event without an ack fails at its timeout, and frees its slot", async (t) => {
    const parked = [];
    const app = new App().onParked(({ error }) => parked.push(error));
    const handle = t.mock.fn((acknowledges, context) => acknowledges && ack(context));
    await serve(t, "timed", [[handle, event]], { concurrency: 1, timeout: "1s", backoff: [], exhausted: "park" }, app);
    const client = newClient(t, "timed");
    for (const acknowledges of [true, false, true]) await lastValueFrom(client.emit("placed", acknowledges));
    await eventually(() => handle.mock.callCount() >= 3);
    assert.ok((await app.health()).live);
    await app.stop();
    assert.equal(parked.length, 1);
    assert.match(parked[0], /has not called ack or nack/);
  });

  test("without the option, an event whose ack is withheld is parked at its first attempt", async (t) => {
    const saved = [];
    const parked = [];
    const app = new App().onParked(({ message, error }) => parked.push({ n: JSON.parse(message.body).data, attempt: message.attempt, error }));
    const handle = t.mock.fn((n, context) => {
      const channel = context.getChannelRef();
      if (n % 5 === 0) return;
      saved.push(n);
      channel.ack(context.getMessage());
    });
    await serve(t, "unsure", [[handle, event]], { noAck: undefined, timeout: "2s" }, app);
    await emitAll(t, "unsure");
    await eventually(() => saved.length + parked.length >= numbers.length);
    await app.stop();
    assert.equal(handle.mock.callCount(), numbers.length);
    assert.deepEqual(parked.map(({ n }) => n).toSorted((a, b) => a - b), [0, 5, 10, 15, 20]);
    for (const { attempt, error } of parked) assert.match(`${attempt} ${error}`, /^1 [^]*noAck: false.*noAck: true/);
  });

  test("a request needs no ack", async (t) => {
    await serve(t, "asked", [[(cents) => cents * 2, MessagePattern("price")]], { concurrency: 1, timeout: "10m" });
    const client = newClient(t, "asked");
    for (const cents of [1, 2]) assert.equal(await lastValueFrom(client.send("price", cents)), cents * 2);
  });
}

function late() {
  test("events whose ack is still to come outlive a crash", async (t) => {
    const child = spawn(process.execPath, [__filename, "crashing"], { stdio: ["ignore", "inherit", "inherit", "ipc"] });
    t.after(() => child.kill("SIGKILL"));
    await once(child, "message");
    const ended = once(child, "exit");
    await emitAll(t, "crashed");
    assert.deepEqual(await ended, [null, "SIGKILL"]);
    await saveTheRest(t, "crashed", []);
  });
}

async function crashing() {
  let begun = 0;
  const handle = () => {
    begun++;
    if (begun === 8) process.kill(process.pid, "SIGKILL");
  };
  await serve({ after() {} }, "crashed", [[handle, event]]);
  process.send("listening");
}

({ rules, withheld, late, crashing })[process.argv[2]]();
