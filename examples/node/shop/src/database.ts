import { Injectable, Logger } from "@nestjs/common";
import { Inbox } from "holdfast-mq";
import { Pool } from "pg";

@Injectable()
export class Database {
  private readonly pool = new Pool({
    connectionString: process.env.DATABASE_URL,
    connectionTimeoutMillis: 5000,
    statement_timeout: 25_000, // the server ends a statement behind a lock
    query_timeout: 30_000, // the client gives up a silent connection
  });

  readonly inbox = new Inbox("billing", this.pool);

  constructor() {
    this.pool.on("error", (error) => Logger.warn(error.message)); // without a listener, a lost connection ends the process
  }

  async ping(): Promise<void> {
    await this.pool.query("SELECT 1");
  }

  // NestJS calls onModuleDestroy while handlers still run, and this hook after them.
  onApplicationShutdown(): Promise<void> {
    return this.pool.end();
  }
}
