// Requests of NestJS's own client. Its own server says what is right.
const { filter, newService } = require("./nestjs-support");
const assert = require("node:assert/strict");
const { execFile, spawn } = require("node:child_process");
const { once } = require("node:events");
const { connect, createServer } = require("node:net");
const { pipeline } = require("node:stream");
const { test } = require("node:test");
const { promisify } = require("node:util");
const { NotFoundException, Scope, UseGuards, UseInterceptors, UsePipes, ValidationPipe } = require("@nestjs/common");
const { ClientRMQ, EventPattern, MessagePattern, RpcException, ServerRMQ } = require("@nestjs/microservices");
const amqp = require("amqplib");
const { IsInt } = require("class-validator");
const { App, Busy, Park } = require("holdfast-mq");
const { HoldfastServer } = require("holdfast-mq/nestjs");
const { EMPTY, Subject, concat, finalize, firstValueFrom, interval, lastValueFrom, map, mergeMap, of, range, take, throwError, timeout, timer } = require("rxjs");
const { eventually } = require("./support");

const urls = [process.env.HOLDFAST_BROKER];
const bug = new RangeError("no such card");
const fail = (error) => () => Promise.reject(error);
const unknownError = { status: "error", message: "Internal server error" };

function newClient(t, queue, options) {
  const client = new ClientRMQ({ urls, queue, ...options });
  t.after(() => client.close());
  return client;
}

/** Resolves to all that a caller sees. */
function call(client, pattern, data = { id: 1 }) {
  const values = [];
  return new Promise((resolve) => {
    client.send(pattern, data).subscribe({ next: (value) => values.push(value), error: (error) => resolve({ values, error }), complete: () => resolve({ values }) });
  });
}

/** The test's end stops the app, and Go then reads its counters. */
async function serve(t, queue, methods, options, scope) {
  const app = new App();
  await (await newService(t, new HoldfastServer(app, { queue, declare: true, concurrency: 8, ...options }), methods, scope)).listen();
  return app;
}

class Order {}
IsInt()(Order.prototype, "cents");
const validation = (options) => UsePipes(new ValidationPipe({ expectedType: Order, ...options }));
const wrapping = UseInterceptors({ intercept: (_, next) => next.handle().pipe(map((data) => ({ data }))) });

const cases = {
  object: [(data) => ({ ...data, at: new Date(0), map: new Map(), bytes: Buffer.from("é") })],
  promise: [async () => "text"],
  nothing: [() => {}],
  "a null": [() => null],
  "a false": [() => false],
  "returned error": [() => bug],
  "no value": [() => EMPTY],
  "several values": [() => of(1, undefined, 3)],
  "many values": [() => range(0, 100)],
  "slow values": [() => interval(1).pipe(take(3))],
  "promise of values": [async () => of(1, 2)],
  intercepted: [async () => 1, wrapping],
  context: [(_, context) => [context.getPattern(), context.getMessage().properties.correlationId.length]],
  "error after a value": [() => concat(of(1), timer(1).pipe(mergeMap(fail(bug))))],
  "plain error": [fail(bug)],
  "intercepted error": [fail(bug), wrapping],
  "thrown text": [fail("text")],
  "RpcException of a text": [fail(new RpcException("sold out"))],
  "RpcException of an object": [fail(new RpcException({ code: 5, message: "sold out" }))],
  "RpcException of an error": [fail(new RpcException(bug))],
  HttpException: [fail(new NotFoundException("no such order"))],
  Busy: [fail(new Busy())],
  Park: [fail(new Park())],
  validation: [() => 1, validation()],
  "validation for RPC": [() => 1, validation({ exceptionFactory: ([first]) => new RpcException(first.constraints) })],
  guard: [() => 1, UseGuards({ canActivate: () => false })],
  "filter's error": [fail(bug), filter((error) => throwError(() => ({ reason: error.message })))],
  "filter's value": [fail(bug), filter(() => of("fine"))],
  "async filter": [fail(bug), filter(async () => "fine")],
};

function same() {
  for (const scope of [Scope.DEFAULT, Scope.REQUEST]) {
    test(`a caller cannot tell the servers apart in scope ${scope}`, async (t) => {
      const methods = Object.entries(cases).map(([name, [handle, ...decorators]]) => [handle, MessagePattern(name), ...decorators]);
      methods.push([() => "sum", MessagePattern({ cmd: "sum", role: "math" })], [() => "seven", MessagePattern(7)], [() => "event", EventPattern("event")]);
      await (await newService(t, new ServerRMQ({ urls, queue: `own${scope}` }), methods, scope)).listen();
      await serve(t, `ours${scope}`, methods, {}, scope);
      const clients = [newClient(t, `own${scope}`), newClient(t, `ours${scope}`)];
      for (const pattern of [...Object.keys(cases), { role: "math", cmd: "sum" }, 7, "event", "no handler"]) {
        const [own, ours] = await Promise.all(clients.map((client) => call(client, pattern)));
        assert.deepEqual({ pattern, ...ours }, { pattern, ...own });
      }
    });
  }

  test("serializers and deserializers apply", async (t) => {
    const options = {
      deserializer: { deserialize: ({ verb, payload }, { correlationId }) => ({ pattern: verb, data: payload, id: correlationId }) },
      serializer: { serialize: (packet) => ({ ...packet, response: [packet.response], options: { headers: { version: 2 } } }) },
    };
    const methods = [[(data) => data.id, MessagePattern("get")]];
    await (await newService(t, new ServerRMQ({ urls, queue: "own", ...options }), methods)).listen();
    await serve(t, "ours", methods, options);
    const serializer = { serialize: ({ pattern, data }) => ({ verb: pattern, payload: data }) };
    for (const queue of ["own", "ours"]) assert.deepEqual(await call(newClient(t, queue, { serializer }), "get"), { values: [[1]] });
  });
}

function failures() {
  test("a request runs once, and an event in its queue is retried", async (t) => {
    const attempts = [];
    const flaky = (name, context) => {
      attempts.push(`${name} ${context.message.attempt}`);
      if (context.message.attempt === 1) throw bug;
    };
    const publishes = (queue) => (_, context) => context.message.publish("x", { queue, declare: queue === "out" }) ?? "sent";
    await serve(t, "mixed", [
      [flaky, MessagePattern("ask")], [flaky, EventPattern("tell")], [publishes("out"), MessagePattern("publish")], [publishes("nowhere"), MessagePattern("cannot publish")],
      [() => 1n, MessagePattern("no JSON")], [fail(bug), MessagePattern("broken filter"), filter(fail(bug))],
    ], { backoff: ["1s"], concurrency: 1 });
    const client = newClient(t, "mixed", { serializer: { serialize: (packet) => (packet.id ? { ...packet, tenant: "acme" } : { ...packet, options: { replyTo: "amq.gen-nobody" } }) } });
    assert.deepEqual(await call(client, "ask", "request"), { values: [], error: unknownError });
    assert.deepEqual(await call(client, "publish"), { values: ["sent"] });
    for (const pattern of ["cannot publish", "no JSON", "broken filter"]) assert.deepEqual(await call(client, pattern), { values: [], error: unknownError });
    await lastValueFrom(client.emit("tell", "event"));
    await eventually(() => attempts.includes("event 2"));
    assert.deepEqual(attempts, ["request 1", "event 1", "event 2"]);
  });

  test("values arrive while their stream is open, and a timeout ends it", async (t) => {
    const open = new Subject();
    let ended = false;
    const late = (_, { message }) => once(message.signal, "abort").then(() => message.signal.throwIfAborted());
    await serve(t, "slow", [
      [() => concat(of("first"), open), MessagePattern("open")], [late, MessagePattern("late")],
      [() => interval(20).pipe(finalize(() => (ended = true))), MessagePattern("endless")],
    ], { timeout: "1s" });
    const client = newClient(t, "slow");
    assert.equal(await firstValueFrom(client.send("open", 1)), "first");
    open.complete();
    for (const { error } of await Promise.all([call(client, "late"), call(client, "endless")])) assert.deepEqual(error, unknownError);
    assert.ok(ended);
  });

  test("a stop lets a running request be answered", async (t) => {
    let stopped;
    const stopFirst = () => {
      stopped = app.stop();
      return interval(1).pipe(take(2));
    };
    const app = await serve(t, "stopping", [[stopFirst, MessagePattern("stop")]]);
    assert.deepEqual(await call(newClient(t, "stopping"), "stop"), { values: [0, 1] });
    await stopped;
  });

  test("a reply goes only to a named queue that is allowed", async (t) => {
    const connection = await amqp.connect(urls[0]);
    t.after(() => connection.close());
    const channel = await connection.createChannel();
    for (const queue of ["replies", "payments"]) await channel.assertQueue(queue);
    let calls = 0;
    const parked = [];
    const app = new App().onParked(({ error }) => parked.push(error));
    await (await newService(t, new HoldfastServer(app, { queue: "named", declare: true, replyTo: ["replies"] }), [[() => ++calls, MessagePattern("count")]])).listen();
    channel.sendToQueue("named", Buffer.from('{"pattern":"count","data":1,"id":"1"}'), { replyTo: "payments", correlationId: "1" });
    await eventually(() => parked.length > 0);
    assert.match(parked[0], /"payments": allow that address/);
    assert.deepEqual(await call(newClient(t, "named", { replyQueue: "replies" }), "count"), { values: [1] });
    assert.equal((await channel.checkQueue("payments")).messageCount, 0);
  });
}

/** Resolves to a URL of the broker, and a function that cuts its connections. */
async function newProxy(t) {
  const url = new URL(urls[0]);
  const { hostname, port } = url;
  const sockets = [];
  const proxy = createServer((near) => {
    const far = connect(Number(port), hostname);
    sockets.push(near, far);
    pipeline(near, far, near, () => {});
  }).listen(0, "127.0.0.1");
  t.after(() => proxy.close());
  await once(proxy, "listening");
  url.host = `127.0.0.1:${proxy.address().port}`;
  return { broker: String(url), cut: () => sockets.splice(0).forEach((socket) => socket.destroy()) };
}

function cuts() {
  for (const queueType of ["classic", "quorum"]) {
    test(`a lost connection repeats no request of a ${queueType} queue`, async (t) => {
      const { broker, cut } = await newProxy(t);
      const queue = `cut-${queueType}`;
      const charges = [];
      let finish, isBack;
      const finished = new Promise((resolve) => (finish = resolve));
      const charge = (id) => charges.push(id) && finished.then(() => id);
      const server = new HoldfastServer(new App({ broker }), { queue, declare: true, queueType, concurrency: 8 });
      const methods = [[charge, MessagePattern("charge")], [() => "pong", MessagePattern("ping")], [() => (isBack = true), EventPattern("back")]];
      await (await newService(t, server, methods)).listen();
      const client = newClient(t, queue, { noAssert: true });
      const answers = Promise.all([1, 2].map((id) => call(client, "charge", id)));
      await eventually(() => charges.length === 2);
      cut();
      await lastValueFrom(client.emit("back", 1)); // a request could still go to the lost connection
      await eventually(() => isBack);
      finish();
      assert.deepEqual(await answers, [{ values: [1] }, { values: [2] }]);
      await call(client, "ping"); // behind the redeliveries
      assert.deepEqual(charges.sort(), [1, 2]); // they begin at once, in any order
    });
  }
}

/** Runs a service in a process of its own, which its handler ends. */
function crashes(role) {
  if (role === "service") return serve({ after() {} }, "crashing", [[() => process.kill(process.pid, "SIGKILL"), MessagePattern("charge")]]);
  return test("after a crash, a request runs only if a person replays it", async (t) => {
    const answer = call(newClient(t, "crashing"), "charge");
    const service = spawn(process.execPath, [__filename, "crashes", "service"], { stdio: ["ignore", "ignore", "pipe"] });
    await once(service.stderr.resume(), "close"); // its binary has ended too
    let charges = 0;
    const parked = [];
    const app = new App().onParked(({ error }) => parked.push(error));
    await (await newService(t, new HoldfastServer(app, { queue: "crashing" }), [[() => ++charges, MessagePattern("charge")]])).listen();
    await eventually(() => parked.length + charges > 0);
    assert.equal(charges, 0);
    assert.match(parked[0], /may have run already/);
    await promisify(execFile)(process.env.HOLDFAST_BINARY, ["replay", "crashing", "--yes"]);
    assert.deepEqual(await answer, { values: [1] });
  });
}

function stops() {
  test("a request that outlasts the grace fails, and one that has waited runs in the next process", async (t) => {
    const charges = [];
    const hang = (id, { message }) => charges.push(id) && once(message.signal, "abort").then(fail(bug));
    const app = new App({ grace: "1s" });
    await (await newService(t, new HoldfastServer(app, { queue: "deployed", declare: true, queueType: "quorum", prefetch: 10 }), [[hang, MessagePattern("charge")]])).listen();
    const client = newClient(t, "deployed", { noAssert: true });
    const answers = Promise.all([1, 2].map((id) => call(client, "charge", id)));
    await eventually(() => charges.length > 0);
    await lastValueFrom(client.emit("charge", 3)); // once it is confirmed, the second request has left the client
    await app.stop();
    await serve(t, "deployed", [[(id) => charges.push(id) && id, MessagePattern("charge")]], { declare: false });
    assert.deepEqual(await answers, [{ values: [], error: unknownError }, { values: [2] }]);
    await eventually(() => charges.length > 2);
    assert.deepEqual(charges.sort(), [1, 2, 3]);
  });
}

function pauses() {
  const methods = [[() => "pong", MessagePattern("ping")], [fail(bug), EventPattern("placed")]];
  const emitMany = (client, pattern) => Promise.all(Array.from({ length: 40 }, (_, id) => lastValueFrom(client.emit(pattern, id))));

  test("neither the health check nor the default brake keeps callers waiting", async (t) => {
    let parked = 0;
    const app = new App().healthCheck(() => false).onParked(() => parked++);
    await (await newService(t, new HoldfastServer(app, { queue: "open", declare: true }), methods)).listen();
    const client = newClient(t, "open");
    await emitMany(client, "unknown");
    await lastValueFrom(client.emit("placed", 1));
    assert.equal(await lastValueFrom(client.send("ping", 1).pipe(timeout(20_000))), "pong");
    await eventually(() => parked === 40);
  });

  test("a chosen brake applies", async (t) => {
    const app = await serve(t, "braked", methods, { brake: 0.5 });
    await emitMany(newClient(t, "braked"), "unknown");
    await eventually(async () => /brake/.test((await app.health()).reason));
  });

  test("a queue with only events follows the health check", async (t) => {
    const app = new App().healthCheck(() => false);
    await (await newService(t, new HoldfastServer(app, { queue: "events", declare: true }), methods.slice(1))).listen();
    await lastValueFrom(newClient(t, "events").emit("placed", 1));
    await eventually(async () => /health check/.test((await app.health()).reason));
  });
}

function rejections() {
  const nack = (context, requeue) => context.getChannelRef().nack(context.getMessage(), false, requeue);

  test("a request that its handler rejects is parked", async (t) => {
    const app = await serve(t, "rejected", [[(requeue, context) => nack(context, requeue) ?? "sorry", MessagePattern("charge")]]);
    const client = newClient(t, "rejected");
    for (const requeue of [true, false]) assert.deepEqual(await call(client, "charge", requeue), { values: ["sorry"] });
    await app.stop();
    const connection = await amqp.connect(urls[0]);
    t.after(() => connection.close());
    const channel = await connection.createChannel();
    assert.equal((await channel.checkQueue("rejected.parked")).messageCount, 2);
  });

  test("a nack after the handler has returned loses nothing", async (t) => {
    const parked = [];
    const app = new App().onParked(({ error }) => parked.push(error));
    const publish = t.mock.method(app, "publish");
    let nacks = 0;
    const later = (_, context) => void setImmediate(() => nack(context, false) ?? nacks++);
    await (await newService(t, new HoldfastServer(app, { queue: "late", declare: true }), [[later, EventPattern("placed")]])).listen();
    await lastValueFrom(newClient(t, "late").emit("placed", 1));
    await eventually(() => nacks > 0);
    assert.equal(publish.mock.callCount(), 1);
    await eventually(() => parked.length === 1);
    assert.match(parked[0], /has rejected/);
  });
}

function warnings(folder) {
  for (const [broker, decorator, want] of [[`embedded:${folder}`, MessagePattern, 1], [`embedded:${folder}`, EventPattern, 0], [urls[0], MessagePattern, 0]]) {
    test(`the start has ${want} warnings`, async (t) => {
      const warned = [];
      const logger = { log() {}, error() {}, warn: (text) => warned.push(text) };
      await (await newService(t, new HoldfastServer(new App({ broker }), { queue: "warned", declare: true }), [[() => 1, decorator("price")]], undefined, logger)).listen();
      assert.equal(warned.length, want);
      for (const text of warned) assert.match(text, /requests for price will be parked.*only on RabbitMQ/);
    });
  }
}

({ same, failures, cuts, crashes, stops, pauses, rejections, warnings })[process.argv[2]](process.argv[3]);
