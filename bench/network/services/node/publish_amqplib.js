const { randomUUID } = require("node:crypto");
const { promisify } = require("node:util");
const { connect } = require("amqplib");
const { body, queue, keepPublishing } = require("./publishing");

async function main() {
  const connection = await connect(process.env.AMQP_URL, { noDelay: true });
  const channel = await connection.createConfirmChannel();
  const send = promisify(channel.sendToQueue.bind(channel));
  await keepPublishing(() =>
    send(queue, Buffer.from(JSON.stringify(body)), { persistent: true, mandatory: true, contentType: "application/json", messageId: randomUUID() }),
  );
}

main();
