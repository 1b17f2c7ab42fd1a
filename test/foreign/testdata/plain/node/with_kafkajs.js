import { Kafka } from "kafkajs";
import { handle } from "./bank.js";

const kafka = new Kafka({ brokers: [process.env.BROKER] });

const producer = kafka.producer();
const consumer = kafka.consumer({ groupId: "billing" });
await Promise.all([producer.connect(), consumer.connect()]);
await consumer.subscribe({ topics: ["orders", "orders.replay.billing"], fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message: { key, value, headers } }) => {
    try {
      await handle(value);
    } catch (error) {
      const why = { "x-error": error?.stack ?? String(error), "x-original-queue": "orders/billing" };
      await producer.send({ topic: "orders-dlt", messages: [{ key, value, headers: { ...headers, ...why } }] });
    }
  },
});
