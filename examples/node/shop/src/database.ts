import { Injectable, Logger } from "@nestjs/common";
import { Pool, type PoolClient } from "pg";

@Injectable()
export class Database {
  private readonly pool = new Pool({
    connectionString: process.env.DATABASE_URL,
    connectionTimeoutMillis: 5000,
    statement_timeout: 25_000, // the server ends a statement behind a lock
    query_timeout: 30_000, // the client gives up a silent connection
  });

  constructor() {
    const warn = (error: Error) => Logger.warn(error.message); // without a listener, a lost connection ends the process
    this.pool.on("error", warn).on("connect", (client) => client.on("error", warn));
  }

  async ping(): Promise<void> {
    await this.pool.query("SELECT 1");
  }

  async transaction(work: (db: PoolClient) => Promise<void>): Promise<void> {
    const db = await this.pool.connect();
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

  // NestJS calls onModuleDestroy while handlers still run, and this hook after them.
  onApplicationShutdown(): Promise<void> {
    return this.pool.end();
  }
}
