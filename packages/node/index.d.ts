/// <reference types="node" />

// An App runs the holdfast binary as a child process. That binary talks to the broker, asks for each call of a
// handler, and carries out its verdict. A message that fails for good is parked: it moves to a queue where it waits
// for a person. The inbox is a table of the ids of handled messages, and the outbox a table of messages to publish.

type Value = string | number | boolean | readonly string[] | undefined;
type Logger = { error(text: string): unknown };
type Hook = () => unknown;

/** The part of Standard Schema that is used. Zod, Valibot and ArkType have it. */
interface Schema<Output = unknown> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
  };
}

type Validation<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly { readonly message: string; readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined }[] };

type Format = Schema | "json" | "text" | "bytes";
type Body<F> = F extends Schema<infer Output> ? Output : F extends "text" ? string : F extends "bytes" ? Buffer : unknown;

/** The database of the outbox and the inbox. With it, the app also runs the relay, which publishes the outbox's rows. */
type StoreOptions = {
  /** Defaults to $HOLDFAST_STORE, or else $DATABASE_URL. */
  url?: string | undefined;
  schema?: string | undefined;
  prefix?: string | undefined;
  /** false leaves the outbox to another process. */
  relay?: boolean | undefined;
  /** For these exchanges, rows do not wait for a failed row with their ordering key. */
  overtake?: readonly string[] | undefined;
  /** For these exchanges, rows wait even for a failed row that they have overtaken before. */
  strict?: readonly string[] | undefined;
  /** For these exchanges, a row that no queue takes counts as published. */
  optional?: readonly string[] | undefined;
  declare?: boolean | undefined;
  /** Prunes the inbox's records of these names, which your handlers give to `Inbox` or `once`. */
  prune?: string | readonly string[] | undefined;
  /** The queues of other programs that use one of the names in `prune`. */
  pruneQueues?: readonly string[] | undefined;
  pruneKeep?: string | undefined;
};

/** The flags of `holdfast consume` for the whole process, in camel case. Durations are texts, such as "20s". */
export interface AppOptions {
  /** Defaults to $HOLDFAST_BROKER. */
  broker?: string | undefined;
  /** While the app runs, it publishes this database's outbox. A text is its URL. */
  store?: string | StoreOptions | undefined;
  /** The address on which to serve health and metrics. If several processes have the same, one serves it, and answers only for itself. */
  listen?: string;
  /** How long running calls may take after a stop. */
  grace?: string;
  /**
   * Gets each failure as one text with its stack, at a bounded rate. Warnings go to `warn`, or else to `error`. Defaults to the console.
   * Credentials are masked, and a queue with `sensitiveKeys` logs only the error's type. Busy and Discard are not logged.
   * Sentry gets the same errors, with the tag `holdfast`. Its tags, contexts and user are not masked.
   */
  logger?: { error(text: string): unknown } | { error(text: string): unknown; warn(text: string): unknown } | undefined;
  log?: string | undefined;
  logLevel?: string | undefined;
  namespace?: string | undefined;
  release?: string | number | undefined;
  output?: string | undefined;
  /** The URL of the console (`holdfast serve`), where people can then pause the queues. */
  serve?: string | undefined;
  /** Stops after this time without any work. */
  untilIdle?: string | 0 | undefined;
  /** Checks the settings and looks for the queues, and then exits without taking a message. */
  check?: boolean | string | undefined;
  rawOutput?: boolean | string | undefined;
  serveRequired?: boolean | string | undefined;
  /** Parks into the one queue that all consumers share. */
  shared?: boolean | string | undefined;
  yes?: boolean | string | undefined;
  [flag: string]: Value | Logger | StoreOptions;
}

/** The flags of `holdfast consume` for one queue, in camel case. */
export interface QueueOptions<F extends Format = Format> {
  /** A Standard Schema for a JSON body, or a format. A body that fails it is malformed. Defaults to "json". */
  body?: F;
  /** `handler` has overloads of its own for a decoder. */
  decoder?: undefined;
  /** Takes only the messages of this type, or with this key if they have no type. A message that matches no handler is parked. A handler of batches has no type. */
  type?: string | undefined;
  concurrency?: number;
  /** Messages with the same value here run one at a time, in order: "ordering_key", "body.FIELD" and so on. */
  orderBy?: string;
  /** Later messages of a key never pass an earlier one that has failed, even if all keys must wait. */
  strictOrder?: boolean;
  /** The delays between attempts, one for each retry. */
  backoff?: readonly string[] | undefined;
  /** Another name for `backoff`. */
  ladder?: readonly string[];
  /** Aborts `message.signal` after this time, a minute by default. A handler that ignores that keeps its place in `concurrency` until it ends. */
  timeout?: string;
  /** At most this many messages a second in this process, retries included. */
  rate?: number;
  declare?: boolean;
  /** Gives a new RabbitMQ queue no type or argument but yours, so that other clients can declare it too. */
  exact?: boolean;
  queueType?: "quorum" | "classic";
  /** Each is "NAME=VALUE". */
  queueArg?: readonly string[];
  bind?: readonly string[];
  /** The handler's result is sent as a reply. */
  request?: boolean;
  batch?: number | undefined;
  /** Pauses the consumer when more than this share of the messages fail. 0 turns that off. */
  brake?: number | string | undefined;
  /** How many messages must fail before the brake pauses the consumer. */
  brakeMin?: number | string | undefined;
  /** How many crashes a message may cause before it is parked. */
  crashes?: number | string | undefined;
  /** How often a message may get the verdict Hold, a long wait, before it is parked. */
  laps?: number | string | undefined;
  prefetch?: number | string | undefined;
  /** How many calls one attempt makes. */
  tries?: number | string | undefined;
  batchWait?: string | 0 | undefined;
  /** How often a consumer that the brake has paused tries one message. */
  brakeProbe?: string | 0 | undefined;
  brakeWindow?: string | 0 | undefined;
  exchangeType?: string | undefined;
  /** What happens after the last attempt: "park" or "hold". */
  exhausted?: string | undefined;
  healthUrl?: string | undefined;
  /** How long a message waits after the verdict Hold. */
  hold?: string | 0 | undefined;
  replyTo?: readonly string[] | string | undefined;
  /** Messages whose key matches one of these globs may carry secrets. They are discarded instead of parked. */
  sensitiveKeys?: readonly string[] | string | undefined;
  transientExchange?: boolean | string | undefined;
  transientQueue?: boolean | string | undefined;
  [flag: string]: Value | Schema;
}

/** T without its index signature. */
type Named<T> = { [K in keyof T as string extends K ? never : number extends K ? never : K]: T[K] };
/** A name in camel case, spelled with "_" or "-" instead. */
type Separated<S> = S extends `${infer First}${infer Rest}` ? `${First extends Lowercase<First> ? First : `${"_" | "-"}${Lowercase<First>}`}${Separated<Rest>}` : S;
/** The keys of T in those other spellings. */
type Respelled<T> = { [K in keyof T as Exclude<Separated<K>, K>]?: T[K] | string | undefined };

/** AppOptions without unknown names, so that a typo fails. `logLevel` may also be `log_level` or `"log-level"`. */
export type AppSettings = Named<AppOptions> & Respelled<Named<AppOptions>>;

/** QueueOptions without unknown names, so that a typo fails. `brakeMin` may also be `brake_min` or `"brake-min"`. */
export type QueueSettings<F extends Format = Format> = Omit<Named<QueueOptions>, "body"> & Respelled<Named<QueueOptions>> & { body?: F; healthURL?: string | undefined };

/** Accepts options whose type does not say whether they have a batch, such as QueueOptions. They count as having none. */
type WithoutBatch<O, F extends Format> = O extends { batch: number } ? never : O extends object ? QueueSettings<F> : O;

/** A body for which `decoder` throws is malformed, unless it throws a verdict. It also gets a Kafka tombstone. */
type DecoderOptions<T> = Omit<QueueSettings, "body" | "decoder"> & { decoder: (body: Buffer) => T | Promise<T> };

/** What the handler of an Inbox gets for a pool of node-postgres or MySQL, for Prisma, TypeORM, Sequelize, Drizzle or Knex, or for a function. */
type TransactionOf<D> = 0 extends 1 & D ? D
  : D extends { idleCount: number; connect(callback: (...args: infer Given) => void): void } ? NonNullable<Given[1]>
  : D extends { getConnection(): Promise<infer Connection> } ? Connection
  : D extends { $connect(): unknown } ? Omit<D, "$connect" | "$disconnect" | "$on" | "$use" | "$extends">
  : D extends { manager: infer Manager } ? Manager
  : D extends { getQueryInterface(): unknown; transaction(options?: never): Promise<infer Tx> } ? Tx
  : D extends { transaction(work: (transaction: infer Tx) => never, options?: never): unknown } ? Tx
  : D extends () => infer Made ? TransactionOf<Awaited<Made>>
  : unknown;

/**
 * Makes each message take effect once. Give it to a handler as `inbox`, and the handler takes the transaction first.
 *
 * The transaction commits when the handler has resolved, and an error rolls it back. A duplicate is done without a call. The
 * call fails if the handler has tried to commit or roll back, if it has caught an error that has ended the transaction, or if
 * `message.signal` is aborted. If it sends COMMIT or ROLLBACK through an ORM as plain SQL, or catches a deadlock with Prisma
 * on MySQL, the message is parked.
 */
export class Inbox<Database = unknown> {
  /**
   * `name` is the name under which the ids are kept. Give each queue its own, and keep it for good.
   * `database` is a pool of node-postgres, mysql2 or mariadb, the root object of Drizzle, Knex, Prisma, Sequelize or TypeORM,
   * or a function that returns one of those. On MySQL, `schema` is the tables' prefix without its "_".
   */
  constructor(name: string, database: Database & object, options?: { schema?: string });
  readonly name: string;
  readonly schema: string;
  /** Exists only for the compiler. */
  protected readonly database?: Database;
}

/** Returns the id that the inbox uses instead of the message's own. Include the kind of event in it. */
export type InboxId<T> = (body: T, message: Message) => string | number | bigint | Uint8Array;

/** A queue with an inbox has no batches and no requests. */
type InboxOptions<Database, T> = { inbox: Inbox<Database>; inboxId?: InboxId<T> | undefined; batch?: undefined; request?: false };

/**
 * Runs around a call of a handler, and must call `next` once. It may replace the handler's error with another, but
 * catching the error does not make the call a success. For a batch, `message` is the first of `messages`.
 * It does not see a malformed body.
 */
export type Middleware = (message: Message, next: () => Promise<unknown>, messages: readonly Message[]) => unknown;

/**
 * Give either `exchange` or `queue`. Bytes and text go as they are, and other bodies as JSON. A body with a Map, a Set or a promise is refused.
 * A consumer on NestJS's own transport drops a message unless its body is `{ pattern, data }`.
 */
export interface PublishOptions<Key = string> {
  exchange?: string;
  queue?: string;
  key?: Key;
  headers?: Record<string, string>;
  id?: string;
  type?: string;
  orderingKey?: Key | number;
  correlationId?: string;
  contentType?: string;
  /** By default, publishing fails if no queue takes the message. false is for an event that may have no subscriber. */
  mandatory?: boolean;
  /** Creates the destination if it is missing. */
  declare?: boolean;
  /** With `declare`, these mean what they do for a handler. An exchange takes only `exchangeType` and `transientExchange`. */
  exact?: boolean;
  queueType?: "quorum" | "classic";
  queueArg?: readonly string[];
  transientQueue?: boolean;
  bind?: readonly string[];
  exchangeType?: string;
  transientExchange?: boolean;
}

/** A value that is sent as text. An object needs a toString of its own. */
type Text = string | number | bigint | boolean | { toString(): string };

/** Options whose keys, ids and headers need not be strings yet. */
type WithTexts<Options> = Omit<Options, "headers" | "orderingKey" | "correlationId"> & { headers?: Record<string, Text | null | undefined>; orderingKey?: Text; correlationId?: Text };
type OutgoingOptions = WithTexts<Omit<PublishOptions, "id" | "key">> & { id?: Text; key?: Text };

/** A received message. A text field that it lacks is empty. */
export interface Message {
  readonly body: Buffer;
  readonly id: string;
  readonly queue: string;
  readonly exchange: string;
  readonly key: string;
  readonly type: string;
  readonly orderingKey: string;
  readonly correlationId: string;
  readonly replyTo: string;
  readonly contentType: string;
  readonly contentEncoding: string;
  readonly appId: string;
  readonly timestamp: string;
  /** On Kafka, where the record was first read. */
  readonly partition?: number | undefined;
  readonly offset?: string | undefined;
  /** Each is text. One that you pass on under its name keeps its bytes or its type, also through the outbox. */
  readonly headers: Readonly<Record<string, string>>;
  readonly trace: Readonly<Record<string, string>>;
  /** Counts from 1. */
  readonly attempt: number;
  /** How often the message was held: see Hold. */
  readonly lap: number;
  readonly redelivered: boolean;
  /** Marks a Kafka record without a value. */
  readonly tombstone: boolean;
  /** Aborts at the timeout, and at the end of the grace period. */
  readonly signal: AbortSignal;
  /** Sends `body` if the handler succeeds. The broker confirms it before this message is acknowledged. With an Inbox, and in a transaction that has called `once`, use `addToOutbox` instead. */
  publish(body: unknown, options: PublishOptions<string | Uint8Array> | OutgoingOptions): void;
}

/** What a handler has made of a message. */
export interface Result {
  verdict: "done" | "retry" | "busy" | "outage" | "hold" | "park" | "malformed" | "discard";
  error?: unknown;
  published: (PublishOptions & { body: Buffer })[];
  reply?: { body: Buffer; contentType: string };
}

/** What a running app would do with the message of a test. */
export interface TestResult extends Result {
  /** The seconds until the message runs again. */
  wait: number;
  /** Why it is parked, as in `Parked`, or else empty. */
  reason: string;
}

/** A message that waits for a person. `reason` is a word such as "exhausted" or "malformed". */
export interface Parked {
  message: Message;
  reason: string;
  error: string;
}

/**
 * Each App runs its own holdfast binary, so keep one for the process. Register all handlers before it starts.
 * A bundle does not contain the binary: install its package where the bundle runs, or set $HOLDFAST_BINARY to its path.
 */
export class App {
  constructor(options?: AppSettings);
  handler(queue: string, handle: (body: unknown, message: Message) => unknown): this;
  handler<D, F extends Format = "json">(queue: string, options: QueueSettings<F> & InboxOptions<D, Body<F>>, handle: (transaction: TransactionOf<D>, body: Body<F>, message: Message) => unknown): this;
  handler<D, T>(queue: string, options: DecoderOptions<T> & InboxOptions<D, T>, handle: (transaction: TransactionOf<D>, body: T, message: Message) => unknown): this;
  handler<F extends Format = "json">(queue: string, options: QueueSettings<F> & { batch?: undefined }, handle: (body: Body<F>, message: Message) => unknown): this;
  /** A handler of batches may return an array with one entry for each message. An Error or a rejected promise there fails only that one. */
  handler<F extends Format = "json">(queue: string, options: QueueSettings<F> & { batch: number }, handle: (bodies: Body<F>[], messages: Message[]) => unknown): this;
  handler<T>(queue: string, options: DecoderOptions<T> & { batch?: undefined }, handle: (body: T, message: Message) => unknown): this;
  handler<T>(queue: string, options: DecoderOptions<T> & { batch: number }, handle: (bodies: T[], messages: Message[]) => unknown): this;
  handler<O, F extends Format = "json">(queue: string, options: WithoutBatch<O, F>, handle: (body: Body<F>, message: Message) => unknown): this;
  /** Adds a middleware for all handlers. The first one is the outermost. */
  use(middleware: Middleware): this;
  /** Runs for each parked message, and a stop waits for that. If it throws, it is called again 1 s later, and then 2 s later, and its last failure is logged. `test` calls it only once. A crash can lose the call, but not the message, and so can a lost connection or the exit of a broken program. It has no time limit. */
  onParked(hook: (parked: Parked) => unknown): this;
  /** While `check` throws or returns false, messages wait and spend no attempts. */
  healthCheck(check: Hook): this;
  /** `live` is false if a restart could cure the program. `ready` is false while it cannot consume. */
  health(): Promise<{ live: boolean; ready: boolean; reason: string }>;
  /**
   * Sends now, and resolves to the message's id once the broker has confirmed it. It needs no handler and no start.
   * It rejects with a PublishError within `timeout` seconds, 10 by default.
   */
  publish(body: unknown, options: PublishOptions<string | Uint8Array> & { timeout?: number } | OutgoingOptions & { timeout?: number }): Promise<string>;
  /** Runs before the first message. If it fails, the app does not start. */
  onStart(hook: Hook): this;
  /** Runs after the last message. The last one registered runs first. */
  onStop(hook: Hook): this;
  /** Runs after each call of a handler or a health check, however that has ended. Its failure is logged, and changes no verdict. */
  afterMessage(hook: Hook): this;
  /**
   * Consumes until SIGINT or SIGTERM, and then ends the process with the binary's exit code. A second signal ends it at once.
   * It also exits, with an error, if a handler goes on long after its timeout, if a health check hangs for minutes or keeps
   * finding a closed connection, or if one error has failed everything for 30 minutes. So run it under a supervisor.
   */
  run(): Promise<never>;
  /** Resolves once all queues are attached, or earlier if a session with the broker fails or five seconds have passed. It leaves signals to the program. If the binary ends before `stop`, the process gets SIGTERM. */
  start(): Promise<void>;
  /** Lets running handlers finish. It may be called early, or twice. */
  stop(): Promise<void>;
  /**
   * Gives one message to a handler, without a broker. The result says what a running app would do with it, and `onParked` runs if that is to park it. It rejects settings that a start would refuse.
   * Give the message's past as `attempt` and `lap`. The test assumes that other messages succeed, that the health check passes, and that the broker takes what is published.
   * An Inbox commits, unless you give it your test's open `transaction`. It then uses a savepoint in that, and your test rolls back.
   */
  test(queue: string, body: unknown, fields?: Partial<Omit<Message, "body" | "signal" | "publish">> & { transaction?: object }): Promise<TestResult>;
  /** For tests: while `work` runs, `publish` sends nothing, and `start` runs only the hooks. Resolves to the messages that it was given. */
  recording(work: () => unknown): Promise<Result["published"]>;
}

/** The broker has not confirmed a message. */
export class PublishError extends Error {
  constructor(reason?: string, options?: { outcomeUnknown?: boolean; messageId?: string; cause?: unknown });
  /** The message may have arrived. Send it again with `messageId` as its id, so that an inbox sees the repeat. */
  readonly outcomeUnknown: boolean;
  readonly messageId: string;
}

declare class Verdict extends Error {
  /** Holdfast groups similar failures for people, and `group` names this failure's group. */
  constructor(reason?: string, options?: { cause?: unknown; group?: string });
  readonly group: string;
}

declare class DelayingVerdict extends Verdict {
  /** `after` is the least wait, in seconds. */
  constructor(reason?: string, options?: { cause?: unknown; group?: string; after?: number });
  readonly after: number;
}

/** Spends an attempt, as any other error does. */
export class Retry extends DelayingVerdict {}
/**
 * A rate limit, an overload, or an outage that affects one tenant. The message runs again later, and spends no attempt.
 * An error whose response or `cause` has the status 429 or 503 counts as Busy, with its Retry-After, unless it is a verdict itself.
 */
export class Busy extends DelayingVerdict {}
/** A dependency of all messages is down. They wait, and spend no attempts. */
export class Outage extends Verdict {}
/** The message waits for ten minutes by default. After too many holds it is parked. */
export class Hold extends Verdict {}
/** No retry can help. The message waits for a person. */
export class Park extends Verdict {}
/** The body cannot be read. The message is parked, and a replay skips it by default. */
export class Malformed extends Verdict {}
/** Drops the message for good. */
export class Discard extends Verdict {}

/**
 * A client of node-postgres after BEGIN, or anything with such a method on PostgreSQL. The package cannot see the COMMIT
 * of your own object, so end its transaction with `SELECT 1`, which fails if the database has rolled back.
 */
export interface Transaction {
  query(sql: string, values: unknown[]): Promise<{ rows: Record<string, unknown>[] } | Record<string, unknown>[]>;
}

type MySQL2Connection = { threadId: number; escapeId(name: string): string };
type DrizzleMySQLTransaction = { execute(sql: string): unknown; rollback(): never };
type DrizzleTransaction = { _: { session: unknown }; rollback(): unknown };
type KnexTransaction = { isCompleted(): boolean; executionPromise: PromiseLike<unknown> };
type SequelizeTransaction = { afterCommit(hook: never): void; rollback(): PromiseLike<void> };
type PrismaTransaction = Record<"$queryRawUnsafe", (sql: string, ...values: unknown[]) => PromiseLike<unknown>>;

type Declaring = "declare" | "exact" | "queueType" | "queueArg" | "transientQueue" | "bind" | "exchangeType" | "transientExchange";

export interface OutboxOptions<Key = string> extends Omit<PublishOptions<Key>, "exchange" | "queue" | "key" | "mandatory" | Declaring> {
  replyTo?: string;
  notBefore?: Date;
  expiresAt?: Date;
  /** If nobody knows whether the broker has got the message, a person decides. Otherwise it is published again. */
  leave?: boolean;
  schema?: string;
}

/**
 * Records a message, or an id, in the inbox. It resolves to true if that is new. Prefer an Inbox, which ends the
 * transaction itself and has none of the limits below.
 * `consumer` is the name under which the ids are kept: give each queue its own. If you take the id from the body, add
 * the event's type to it. If the inbox has the id from another queue or type, this throws Hold, with the commands that
 * declare whether the two do the same work.
 * If the handler fails or times out after the commit, and its retry finds only duplicates, the message is parked as
 * possibly half done. It is not if publishing had failed, and the retry publishes. Set `doneAtCommit` if the work after the
 * commit may be skipped, or is also done for a duplicate.
 * A call fails if it returns after its records were rolled back, even on purpose, or before their commit. Throw Discard to
 * drop a message. With Prisma, the package sees neither.
 * Catch a database's error outside the transaction, or around a savepoint. If the database has rolled back, the COMMIT
 * rejects, so the message is retried. Prisma needs a last statement for that: see docs/reference/once.md.
 * With Prisma on MySQL, catch errors only outside: a deadlock that you catch around a savepoint doubles the effect.
 * In a batch, give each message its own transaction. On MySQL, `schema` is the tables' prefix without its "_".
 * It throws an Outage if the database needs holdfast migrate.
 */
export function once(transaction: Transaction | MySQL2Connection | DrizzleTransaction | DrizzleMySQLTransaction | PrismaTransaction | KnexTransaction | SequelizeTransaction, consumer: string, message: Message | string | Uint8Array, options?: { schema?: string; doneAtCommit?: boolean }): Promise<boolean>;

/** Adds a message for the relay, and resolves to its id. On MySQL it needs an open transaction, and a body can take up about 70 % of `max_allowed_packet`. */
export function addToOutbox(transaction: Transaction | MySQL2Connection | DrizzleTransaction | DrizzleMySQLTransaction | PrismaTransaction | KnexTransaction | SequelizeTransaction, destination: string, key: string, body: unknown, options?: OutboxOptions<string | Uint8Array> | WithTexts<OutboxOptions>): Promise<string>;

export {};
