// Stores a payment and adds an event to the outbox, once for each order. It connects to DATABASE_URL.
import { Injectable, Logger, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { App, type Message, Outage, addToOutbox, once } from "holdfast-mq";
import { Pool, type PoolClient } from "pg";
import { z } from "zod";

const Order = z.object({ id: z.int(), amount: z.int() });

@Injectable()
class Database {
  private readonly pool = new Pool({ connectionString: process.env.DATABASE_URL });

  constructor() {
    const warn = (error: Error) => Logger.warn(error.message); // without a listener, a lost connection ends the process
    this.pool.on("error", warn).on("connect", (client) => client.on("error", warn));
  }

  async transaction(work: (db: PoolClient) => Promise<void>) {
    const db = await this.pool.connect().catch((cause) => {
      throw new Outage("no database", { cause });
    });
    try {
      await db.query("BEGIN");
      await work(db);
      await db.query("COMMIT");
    } catch (error) {
      db.release(true); // closes the connection, which rolls back
      throw error;
    }
    db.release();
  }

  onApplicationShutdown() {
    return this.pool.end();
  }
}

@Injectable()
class Billing {
  constructor(private readonly database: Database, queues: App) {
    queues.handler("shop/orders", { body: Order, declare: true, concurrency: 8 }, (order, message) => this.bill(order, message));
  }

  bill(order: z.infer<typeof Order>, message: Message) {
    return this.database.transaction(async (db) => {
      if (await once(db, "billing", message)) {
        await db.query("INSERT INTO payments (order_id, amount) VALUES ($1, $2)", [order.id, order.amount]);
        await addToOutbox(db, "shop", "order.paid", order, { orderingKey: order.id });
      }
    });
  }
}

@Module({ providers: [Billing, Database, { provide: App, useValue: new App() }] })
class BillingModule {
  constructor(private readonly queues: App) {}

  onApplicationBootstrap() {
    return this.queues.start();
  }

  onModuleDestroy() {
    return this.queues.stop();
  }
}

void NestFactory.createApplicationContext(BillingModule).then((nest) => nest.enableShutdownHooks());
