import { type ArgumentsHost, Catch, Controller, Module, UseFilters } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { EventPattern, type KafkaContext, Transport } from "@nestjs/microservices";
import { defer, type Observable } from "rxjs";
import { charge } from "./bank.js";

const encode = (v: unknown): string | Buffer | null =>
  v === null || typeof v === "string" || Buffer.isBuffer(v) ? v : JSON.stringify(v);

@Catch()
class DeadLetters {
  catch(error: Error, host: ArgumentsHost): Observable<unknown> {
    const context = host.switchToRpc().getContext<KafkaContext>();
    const { key, value, headers = {} } = context.getMessage();
    const letterHeaders = {
      ...Object.fromEntries(Object.entries(headers).map(([name, v]) => [name, encode(v) ?? ""])),
      "x-error": error.stack ?? String(error),
      "x-original-queue": "orders/billing-server",
    };
    const letter = { key: encode(key), value: encode(value), headers: letterHeaders };
    return defer(() => context.getProducer().send({ topic: "orders-dlt", messages: [letter] }));
  }
}

@Controller()
class Billing {
  @EventPattern(["orders", "orders.replay.billing-server"])
  @UseFilters(DeadLetters)
  async handle(order: { id: string }): Promise<void> {
    await charge(order);
  }
}

@Module({ controllers: [Billing] })
class Shop {}

const app = await NestFactory.createMicroservice(Shop, {
  transport: Transport.KAFKA,
  options: {
    client: { brokers: [String(process.env.BROKER)] },
    consumer: { groupId: "billing" },
    subscribe: { fromBeginning: true },
  },
});
await app.listen();
