// Gives each client of the arguments a batch of three for each way of handling it. One message fails.
const assert = require("node:assert/strict");
const { App, once } = require("holdfast-mq");
const { clients } = require("./clients");

const declined = new Error("declined");
const isBad = (message) => message.id.endsWith("/bad");

async function bill(tx, message, id = message) {
  if ((await once(tx, "billing", id)) && isBad(message)) throw declined;
}

/** Resolves to the error of each message. */
async function each(messages, work) {
  const errors = [];
  for (const message of messages) errors.push(await work(message).catch((error) => error));
  return errors;
}

async function inOneTransaction(client, messages, work) {
  let errors;
  await client.transaction(async (tx) => {
    errors = await each(messages, (message) => work(tx, message));
  });
  return errors;
}

async function inSavepoint({ execute }, tx, work) {
  await execute(tx, "SAVEPOINT one");
  try {
    await work();
  } catch (error) {
    await execute(tx, "ROLLBACK TO SAVEPOINT one");
    throw error;
  } finally {
    await execute(tx, "RELEASE SAVEPOINT one");
  }
}

// Each way has its handler, and the messages of which the package must warn.
const ways = {
  "one transaction": [(client, messages) => inOneTransaction(client, messages, bill), ["bad"]],
  "a transaction each": [(client, messages) => each(messages, (message) => client.transaction((tx) => bill(tx, message)).then(() => {})), []],
  "a savepoint each": [(client, messages) => inOneTransaction(client, messages, (tx, message) => inSavepoint(client, tx, () => bill(tx, message))), []],
  "a savepoint before any record": [
    async (client, messages) => {
      const badFirst = [...messages].sort((a, b) => isBad(b) - isBad(a));
      const errors = await inOneTransaction(client, badFirst, (tx, message) => inSavepoint(client, tx, () => bill(tx, message)));
      return messages.map((message) => errors[badFirst.indexOf(message)]);
    },
    [],
  ],
  "a savepoint after the record": [
    (client, messages) =>
      inOneTransaction(client, messages, async (tx, message) => {
        await once(tx, "billing", message);
        await inSavepoint(client, tx, async () => {
          if (isBad(message)) throw declined;
        });
      }),
    ["bad"],
  ],
  "the batch rolls back": [
    (client, messages) =>
      client.transaction(async (tx) => {
        for (const message of messages) await bill(tx, message);
      }),
    [],
  ],
  "ids from the body, and a failure of all after the commit": [
    async (client, messages) => {
      await inOneTransaction(client, messages, (tx, message) => bill(tx, message, message.id));
      return messages.map(() => declined);
    },
    ["first", "bad", "last"],
  ],
  "ids from the body, and a transaction each": [
    (client, messages) => each(messages, (message) => client.transaction((tx) => bill(tx, message, message.id)).then(() => {})),
    [],
  ],
};

async function main() {
  const warnings = [];
  const app = new App({ logger: { error() {}, warn: (text) => warnings.push(text) } });
  let handle, ended;
  const settings = { body: "text", declare: true, batch: 3, batchWait: "30s", prefetch: 100, backoff: ["1h"] };
  app.handler("batches", settings, (_, messages) => handle(messages));
  app.afterMessage(() => ended());
  await app.start();
  for (const name of process.argv.slice(2)) {
    const client = await clients[name]();
    for (const [way, [handler, want]] of Object.entries(ways)) {
      const id = (message) => `${name}/${way}/${message}`;
      let unexpected;
      handle = async (messages) => {
        try {
          assert.equal(messages.length, 3);
          const errors = await handler(client, messages);
          unexpected = errors.find((error) => error && error !== declined);
          return errors;
        } catch (error) {
          if (error !== declined) unexpected = error;
          throw error;
        }
      };
      const hasEnded = new Promise((resolve) => (ended = resolve));
      for (const message of ["first", "bad", "last"]) await app.publish("order", { queue: "batches", id: id(message) });
      await hasEnded;
      assert.ifError(unexpected);
      const warned = warnings.splice(0).map((text) => /message "(.*)" of batches .* will skip its retry/.exec(text)?.[1] ?? text);
      assert.deepEqual(warned.sort(), want.map(id).sort(), id("")); // a batch has no order
    }
    await client.close();
  }
  await app.stop();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
