// The transport, with NestJS's own producers.
const { filter, newService } = require("./nestjs-support");
const assert = require("node:assert/strict");
const { test } = require("node:test");
const { Scope, UseGuards, UseInterceptors, UsePipes } = require("@nestjs/common");
const { ClientKafka, ClientRMQ, EventPattern, MessagePattern, RpcException, ServerKafka, ServerTCP } = require("@nestjs/microservices");
const { App, Busy, Discard, Park } = require("holdfast-mq");
const { HoldfastServer } = require("holdfast-mq/nestjs");
const { EMPTY, concat, lastValueFrom, map, mergeMap, of, throwError, timer } = require("rxjs");
const { eventually } = require("./support");

const fail = (error) => () => Promise.reject(error);
const succeed = () => {};
const event = EventPattern("order.placed");
const bug = new RangeError("no such card");
const interceptor = UseInterceptors({ intercept: (_, next) => next.handle() });

function verdicts() {
  for (const [name, verdict, methods, reason] of [
    ["a success", "done", [[succeed, event]]],
    ["an empty Observable", "done", [[() => EMPTY, event]]],
    ["a wildcard", "done", [[succeed, EventPattern("#.order.*")]]],
    ["an ack", "done", [[(_, context) => context.getChannelRef().ack(context.getMessage()), event]]],
    ["a nack", "park", [[(_, context) => context.getChannelRef().nack(context.getMessage(), false, false), event]]],
    ["a nack that requeues", "retry", [[(_, context) => context.getChannelRef().nack(context.getMessage()), event]]],
    ["a reject", "retry", [[(_, context) => context.getChannelRef().reject(context.getMessage()), event]]],
    ["a returned error", "retry", [[() => bug, event]], /no such card/],
    ["an Observable of an error", "retry", [[() => of(bug), event]], /no such card/],
    ["an error after a value", "retry", [[() => concat(of(1), timer(0).pipe(mergeMap(fail(bug)))), event]], /no such card/],
    ["an Observable of a promise", "retry", [[() => timer(0).pipe(map(fail(bug))), event]], /no such card/],
    ["a pipe's refusal", "retry", [[succeed, event, UsePipes({ transform: fail(bug) })]], /no such card/],
    ["an error beside a Discard", "retry", [[fail(bug), event], [fail(new Discard()), event]]],
    ["patterns that only begin alike", "park", [[succeed, EventPattern(["order", "order.paid", "order.placed.*", "#.paid"])]], /no handler/],
    ["an error", "retry", [[fail(bug), event]], /no such card/],
    ["undefined as an error", "retry", [[fail(undefined), event]]],
    ["a verdict", "busy", [[fail(new Busy()), event, interceptor]]],
    ["a wrapped verdict", "park", [[fail(new RpcException(new Park())), event]]],
    ["a late error of an Observable", "retry", [[() => timer(0).pipe(mergeMap(fail(bug))), event]], /no such card/],
    ["a guard's refusal", "retry", [[succeed, event, UseGuards({ canActivate: () => false })]], /Forbidden/],
    ["a filter that swallows", "retry", [[fail(bug), event, filter(() => of("fine"))]], /no such card/],
    ["an async filter that swallows", "retry", [[fail(bug), event, interceptor, filter(async () => {})]], /no such card/],
    ["a filter for HTTP", "retry", [[fail(bug), event, filter((_, host) => host.switchToHttp().getResponse().status(500))]], /no such card/],
    ["a filter's verdict", "discard", [[fail(bug), event, interceptor, filter(() => throwError(() => new Discard()))]]],
    ["the second of two handlers", "retry", [[() => EMPTY, event], [fail(bug), event]], /no such card/],
    ["a Discard beside an error", "retry", [[fail(new Discard()), event], [fail(bug), event]]],
    ["an unknown pattern", "park", [[succeed, EventPattern("*")]], /no handler/],
    ["a request without an address", "park", [[succeed, MessagePattern("order.placed")]], /no reply address/],
  ]) {
    test(name, async (t) => {
      for (const scope of [Scope.DEFAULT, Scope.REQUEST]) {
        const app = new App();
        await newService(t, new HoldfastServer(app, { queue: "q" }), methods, scope);
        const result = await app.test("q", { pattern: "order.placed", data: 1, id: "1" });
        assert.equal(result.verdict, verdict);
        if (reason) assert.match(result.error.message, reason);
      }
    });
  }

  test("calls that overlap keep their own failures", async (t) => {
    const app = new App();
    await newService(t, new HoldfastServer(app, { queue: "q" }), [[(fails) => timer(0).pipe(mergeMap(fails ? fail(bug) : async () => {})), event]]);
    const results = await Promise.all([true, false, true].map((data) => app.test("q", { pattern: "order.placed", data })));
    assert.deepEqual(results.map(({ verdict }) => verdict), ["retry", "done", "retry"]);
  });

  test("a handler gets the whole body and its id, or none", async (t) => {
    const app = new App();
    const seen = [];
    await newService(t, new HoldfastServer(app, { queue: "q" }), [[(data, context) => seen.push([data, context.getMessage().properties.messageId]), event]]);
    const fields = { type: "order.placed", contentType: "application/json", id: "7" };
    const noEnvelope = { pattern: "order.placed", data: 1, more: 2 };
    assert.equal((await app.test("q", "{", fields)).verdict, "malformed");
    await app.test("q", noEnvelope, fields);
    await app.test("q", { pattern: "order.placed", data: 1 }, fields);
    assert.deepEqual(seen, [[noEnvelope, "7"], [1, "7"]]);
  });

  test("a record of Kafka fails, and keeps its position", async (t) => {
    const app = new App();
    t.mock.method(app, "start", async () => {}); // listen only has to register the queue
    const failAtPosition = (data, context) => Promise.reject(new Error(`${data.id} at ${context.getPartition()}@${context.getMessage().offset}`));
    await (await newService(t, new HoldfastServer(app, { groupId: "g" }), [[failAtPosition, EventPattern("a")], [succeed, MessagePattern("b")]])).listen();
    const run = (fields) => app.test("a,b/g-server", { id: 1 }, { partition: 2, offset: "3", ...fields });
    assert.equal((await run({ exchange: "a" })).error?.message, "1 at 2@3");
    assert.equal((await run({ exchange: "b", headers: { kafka_replyTopic: "b.reply", kafka_correlationId: "1" } })).verdict, "park");
  });

  test("another transport keeps NestJS's handling", async (t) => {
    const other = new ServerTCP({});
    await newService(t, other, [[fail(bug), event]]);
    await assert.rejects(lastValueFrom(await other.getHandlerByPattern("order.placed")(1, {})), { message: "Internal server error" });
  });
}

function rabbitmq() {
  test("events of ClientRMQ are retried", async (t) => {
    const seen = [];
    const handle = (data, context) => (context.message.attempt === 1 ? Promise.reject(bug) : seen.push([context.getPattern(), data]));
    const nest = await newService(t, new HoldfastServer(new App(), { queue: "nest", declare: true }), [[handle, EventPattern(["placed", { a: 1, b: "x" }])]]);
    await nest.listen();
    const client = new ClientRMQ({ urls: [process.env.HOLDFAST_BROKER], queue: "nest" });
    t.after(() => client.close());
    await lastValueFrom(client.emit("placed", { id: 1 }));
    await lastValueFrom(client.emit({ b: "x", a: 1 }, "text"));
    await eventually(() => seen.length === 2);
    assert.deepEqual(seen.sort(), [["placed", { id: 1 }], ['{"b":"x","a":1}', "text"]]);
  });
}

function kafka(name) {
  test("it continues where NestJS's own server has stopped", async (t) => {
    const topics = [`${name}.placed`, `${name}.paid`];
    const options = { client: { brokers: [new URL(process.env.HOLDFAST_BROKER).host] }, consumer: { groupId: name, maxWaitTimeInMs: 100 } };
    const client = new ClientKafka({ client: options.client, producerOnlyMode: true });
    t.after(() => client.close());
    await client.connect();
    const admin = client.unwrap().admin();
    t.after(() => admin.disconnect());
    await admin.createTopics({ topics: topics.map((topic) => ({ topic, numPartitions: 1 })), waitForLeaders: false });
    const emit = async () => {
      await eventually(() => lastValueFrom(client.emit(topics[0], { key: "k", value: { id: 1 }, headers: { tenant: "acme" } })).catch(() => false));
      await lastValueFrom(client.emit(topics[1], "text"));
    };
    const seen = { 0: [], 1: [] }; // by offset
    const handle = (data, context) => {
      if (context.message?.attempt === 1) throw bug;
      const { key, headers, offset } = context.getMessage();
      seen[offset].push([context.getTopic(), context.getPartition(), data, key, headers.tenant]);
    };
    await emit();
    const before = await newService(t, new ServerKafka({ ...options, subscribe: { fromBeginning: true } }), [[handle, EventPattern(topics)]]);
    await before.listen();
    await eventually(() => seen[0].length === 2);
    await before.close();
    await emit();
    await (await newService(t, new HoldfastServer(new App(), { groupId: name }), [[handle, EventPattern(topics)]])).listen();
    await eventually(() => seen[1].length === 2);
    assert.deepEqual(seen[1].sort(), seen[0].sort());
  });
}

({ verdicts, rabbitmq, kafka })[process.argv[2]](process.argv[3]);
