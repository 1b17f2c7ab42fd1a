import type { MySql2Database } from "drizzle-orm/mysql2";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import { App, addToOutbox, once } from "holdfast-mq";
import { HoldfastServer } from "holdfast-mq/nestjs";
import type { PoolConnection } from "mysql2/promise";
import type { EntityManager } from "typeorm";
import { z } from "zod";

declare const db: NodePgDatabase;
declare const onMySQL: PoolConnection | EntityManager;
declare const drizzleOnMySQL: MySql2Database;
const app = new App({ logger: console, release: process.env.RELEASE });
app.handler("a", { type: "placed", body: z.object({ id: z.int() }), laps: 3 }, (order) => order.id.toFixed());
app.handler("b", { decoder: async (bytes) => bytes.length }, (length) => length.toFixed());
app.handler("c", { decoder: (bytes) => bytes.length, batch: 5 }, (lengths) => lengths[0].toFixed());
app.handler("d", { body: "text", batch: 5 }, (texts, messages) => texts[0].trim() + messages[0].id);
void db.transaction((tx) => once(tx, "billing", "1"));
void once(onMySQL, "billing", "1");
void drizzleOnMySQL.transaction((tx) => once(tx, "billing", "1"));

// @ts-expect-error a typo
new App({ lisen: "x" });
// @ts-expect-error a typo
app.handler("e", { declare: true, concurency: 4 }, () => {});
// @ts-expect-error a typo
new HoldfastServer(app, { queue: "f", concurency: 4 });
// @ts-expect-error a duration is a text
app.handler("g", { hold: 30000 }, () => {});
// @ts-expect-error no transaction
void once(db, "billing", "1");
// @ts-expect-error the outbox has no such option
void db.transaction((tx) => addToOutbox(tx, "shop", "paid", {}, { mandatory: false }));
