import amqplib from "amqplib";
import { handle } from "./bank.js";

const channel = await (await amqplib.connect(process.env.BROKER)).createChannel();

await channel.consume("orders", async (m) => {
  try {
    await handle(m.content);
    channel.ack(m);
  } catch (error) {
    console.error(m.properties.messageId, error);
    channel.reject(m, false);
  }
});
