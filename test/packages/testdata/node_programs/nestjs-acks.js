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

  for (const [name, handle, count] of [["an ack", (_, context) => ack(context), 1], ["a late ack", later(ack), 1], ["no ack", () => {}, 0]]) {
    test(`without the option, ${name} gets ${count} warnings`, async (t) => {
      const { run, warnings } = await withoutBroker(t, {}, handle);
      for (let i = 0; i < 3; i++) {
        assert.equal(await run(), "done");
        await nextTurn();
      }
      assert.equal(warnings.length, count);
      for (const text of warnings) assert.match(text, /"placed".*noAck: false/);
    });
  }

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
