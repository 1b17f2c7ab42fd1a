// Passes the headers of its queue's message on to an exchange, in each way, as they are and as a copy.
const { App, addToOutbox } = require("holdfast-mq");
const { connect } = require("./clients");

const [queue, exchange] = process.argv.slice(2);
const app = new App({ store: process.env.DATABASE_URL });

app.handler(queue, { declare: true }, async (_, message) => {
  Object.assign(message.headers, { changed: "2", own: message.headers.binary });
  const db = await connect();
  await db.query("BEGIN");
  for (const [name, headers] of Object.entries({ themselves: message.headers, "a copy": { ...message.headers } })) {
    message.publish(`message.publish of ${name}`, { exchange, headers });
    await app.publish(`app.publish of ${name}`, { exchange, headers });
    await addToOutbox(db, exchange, "", `the outbox with ${name}`, { headers });
  }
  await db.query("COMMIT");
  await db.end();
});

app.run();
