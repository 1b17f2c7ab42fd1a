const { connect } = require("amqplib");
const { atOnce, handle } = require("./work");

async function main() {
  const connection = await connect(process.env.AMQP_URL, { noDelay: true });
  const channel = await connection.createChannel();
  await channel.prefetch(atOnce);
  await channel.consume(process.env.QUEUE, async (message) => {
    await handle(JSON.parse(message.content));
    channel.ack(message);
  });
}

main();
