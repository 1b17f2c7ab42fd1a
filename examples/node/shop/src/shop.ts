import { type INestApplication, Logger, Module, ValidationPipe } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { App } from "holdfast-mq";
import { HoldfastServer } from "holdfast-mq/nestjs";
import { BillingController } from "./billing.controller";
import { Database } from "./database";
import { MailController } from "./mail.controller";
import { WebController } from "./web.controller";

/** With a store, the app also runs the relay. */
const newApp = (): App => new App({ store: { url: process.env.DATABASE_URL, prune: "billing" } });

@Module({
  controllers: [BillingController, MailController, WebController],
  providers: [Database, { provide: App, useFactory: newApp }],
})
class ShopModule {
  constructor(app: App, database: Database) {
    app.healthCheck(() => database.ping());
    app.onParked(({ message, reason }) => Logger.warn(`${message.type} needs a person: ${reason}`));
  }
}

/** Connects to nothing yet, so tests use it too. */
export async function createShop(): Promise<INestApplication> {
  const nest = await NestFactory.create(ShopModule);
  nest.useGlobalPipes(new ValidationPipe({ whitelist: true }));
  const strategy = new HoldfastServer(nest.get(App), {
    queue: "shop/events",
    declare: true,
    bind: ["shop=#"],
    concurrency: 8,
    inbox: nest.get(Database).inbox,
    // An id from the body also catches a customer who has clicked twice. The type tells an order's events apart.
    inboxId: (order, message) => `${order?.id}/${message.type}`,
  });
  nest.connectMicroservice({ strategy }, { inheritAppConfig: true });
  return nest.init();
}
