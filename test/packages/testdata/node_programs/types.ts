import type { MySql2Database } from "drizzle-orm/mysql2";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import { App, Inbox, type QueueOptions, addToOutbox, once } from "holdfast-mq";
import { HoldfastServer } from "holdfast-mq/nestjs";
import type { Knex } from "knex";
import type { Pool as MySQLPool, PoolConnection } from "mysql2/promise";
import type { Pool } from "pg";
import type { PrismaClient } from "prisma-postgres";
import type { Sequelize } from "sequelize";
import type { DataSource, EntityManager } from "typeorm";
import { z } from "zod";

declare const db: NodePgDatabase;
declare const onMySQL: PoolConnection | EntityManager;
declare const drizzleOnMySQL: MySql2Database;
declare const knex: Knex;
declare const sequelize: Sequelize;
const app = new App({ logger: console, release: process.env.RELEASE });
app.handler("a", { type: "placed", body: z.object({ id: z.int() }), laps: 3 }, (order) => order.id.toFixed());
app.handler("b", { decoder: async (bytes) => bytes.length }, (length) => length.toFixed());
app.handler("c", { decoder: (bytes) => bytes.length, batch: 5 }, (lengths) => lengths[0].toFixed());
app.handler("d", { body: "text", batch: 5 }, (texts, messages) => texts[0].trim() + messages[0].id);
void db.transaction((tx) => once(tx, "billing", "1"));
void knex.transaction((tx) => once(tx, "billing", "1", { doneAtCommit: true }));
void sequelize.transaction((tx) => addToOutbox(tx, "shop", "paid", {}));
void once(onMySQL, "billing", "1");
void drizzleOnMySQL.transaction((tx) => once(tx, "billing", "1"));
void app.publish("", { queue: "a", id: 7, key: 7, correlationId: 7n, headers: { count: 1, urgent: true, tenant: undefined }, timeout: 5 });
app.handler("e", (_, message) => message.publish("", { queue: "a", headers: { count: 1 }, declare: true, exact: true, queueArg: ["x-max-priority=5"] }));
void db.transaction((tx) => addToOutbox(tx, "shop", "paid", {}, { headers: { count: 1 } }));
new HoldfastServer(app, { queue: "f", replyTo: ["replies"], brake_min: 30, serializer: { serialize: (packet) => packet } });
new HoldfastServer(app, { queue: "f", noAck: false });
declare const shared: QueueOptions;

declare const pool: Pool;
declare const poolOfMySQL: MySQLPool;
declare const prisma: PrismaClient;
declare const dataSource: DataSource;
const inbox = new Inbox("billing", pool);
const paid = (tx: Parameters<typeof addToOutbox>[0]) => addToOutbox(tx, "shop", "paid", {});
app.handler("h", { inbox, body: z.object({ id: z.int() }), inboxId: (order) => order.id }, (tx, order, message) => paid(tx).then(() => order.id.toFixed() + message.id));
app.handler("h", { inbox, decoder: (bytes) => bytes.length }, (tx, length) => tx.query(length.toFixed()));
app.handler("h", { inbox: new Inbox("billing", () => poolOfMySQL) }, (tx) => paid(tx).then(() => tx.threadId));
app.handler("h", { inbox: new Inbox("billing", prisma) }, (tx) => paid(tx).then(() => tx.payment.count()));
app.handler("h", { inbox: new Inbox("billing", dataSource) }, (tx) => paid(tx).then(() => tx.queryRunner));
app.handler("h", { inbox: new Inbox("billing", sequelize) }, (tx) => paid(tx).then(() => tx.afterCommit));
app.handler("h", { inbox: new Inbox("billing", knex) }, (tx) => paid(tx).then(() => tx.isCompleted()));
app.handler("h", { inbox: new Inbox("billing", db) }, (tx) => paid(tx).then(() => tx.setTransaction));
new HoldfastServer(app, { queue: "f", inbox, inboxId: (order) => order.id });

// @ts-expect-error the transaction comes first
app.handler("h", { inbox, body: "text" }, (text) => text.trim());
// @ts-expect-error a transaction of Knex has no such method
app.handler("h", { inbox: new Inbox("billing", knex) }, (tx) => tx.qurey());
// @ts-expect-error each message has its own transaction
app.handler("h", { inbox, batch: 5 }, () => {});

// @ts-expect-error a typo
app.handler("e", { brake_mni: 30 }, () => {});
// @ts-expect-error a typo
app.handler("e", { ...shared, concurency: 4 }, () => {});
// @ts-expect-error a typo
app.handler("e", { batch: 5, batch_wiat: "1s" }, () => {});
// @ts-expect-error a typo
app.handler("e", { decoder: (bytes: Buffer) => bytes, concurency: 4 }, () => {});
// @ts-expect-error a batch is an array
app.handler("e", { body: "text", batch: 5 }, (text: string) => text.trim());
// @ts-expect-error a typo
new App({ "log-levle": "warn" });
// @ts-expect-error a typo
void app.publish("", { queue: "a", declare: true, excat: true });
// @ts-expect-error an object has no text
void app.publish("", { queue: "a", headers: { user: { id: 1 } } });
// @ts-expect-error the outbox declares nothing
void db.transaction((tx) => addToOutbox(tx, "shop", "paid", {}, { exact: true }));
// @ts-expect-error a typo
new App({ lisen: "x" });
// @ts-expect-error a typo
app.handler("e", { declare: true, concurency: 4 }, () => {});
// @ts-expect-error a typo
new HoldfastServer(app, { queue: "f", concurency: 4 });
// @ts-expect-error a KafkaContext has no ack
new HoldfastServer(app, { groupId: "f", noAck: false });
// @ts-expect-error a duration is a text
app.handler("g", { hold: 30000 }, () => {});
// @ts-expect-error no transaction
void once(db, "billing", "1");
// @ts-expect-error the outbox has no such option
void db.transaction((tx) => addToOutbox(tx, "shop", "paid", {}, { mandatory: false }));
