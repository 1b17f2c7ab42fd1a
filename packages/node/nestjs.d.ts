import { type CustomTransportStrategy, type Deserializer, type Serializer, Server } from "@nestjs/microservices";
import type { App, Inbox, InboxId, Message, QueueSettings } from "./index";

type Source =
  /**
   * Replaces Transport.RMQ. Events work on every broker, and requests on RabbitMQ.
   * The pattern is that of NestJS's producer, or else the message's type, key or exchange. `*` and `#` are wildcards.
   * `declare` implies `exact`, so give the producer's `queueOptions` as `queueType` and `queueArg`.
   */
  | {
      queue: string;
      groupId?: undefined;
      postfixId?: undefined;
      serializer?: Serializer;
      /** If it throws, the message is malformed. */
      deserializer?: Deserializer;
      /**
       * If false, an event is done only at its `ack`, and is retried if none comes by the `timeout`. If true, it is done when its handler returns.
       * By default, an event whose handler takes the channel waits for its `ack`, and is parked if none comes.
       * If the handler first takes the channel after it has returned, the event is done already, and a `nack` publishes it again.
       * An event keeps its place in `concurrency` until its `ack`, so to acknowledge in batches, set that to at least a batch's size.
       */
      noAck?: boolean;
    }
  /** Replaces Transport.KAFKA: each pattern is a topic. As in NestJS, the group's name ends in `postfixId`, "-server" by default. */
  | { queue?: undefined; groupId: string; postfixId?: string; serializer?: undefined; deserializer?: undefined; noAck?: undefined };

type InboxOptions = {
  /**
   * Runs each event in a transaction of this inbox, which the handler finds in its context. Guards, interceptors, pipes and
   * all handlers of the pattern run inside it. A request runs at most once anyway, and gets no transaction.
   */
  inbox?: Inbox | undefined;
  /** Gets the payload before any pipe has checked it. */
  inboxId?: InboxId<any> | undefined; // eslint-disable-line @typescript-eslint/no-explicit-any -- as NestJS types a payload
};

export type HoldfastServerOptions = Source & InboxOptions & Omit<QueueSettings, "batch" | "batchWait" | "batch_wait" | "batch-wait" | "body" | "decoder" | "request" | "type">;

/**
 * What `@Ctx()` gives. It is also an RmqContext, whose channel has only `ack`, `nack` and `reject`. `nack` retries an event,
 * or parks it if `requeue` is false. Headers are text, and the properties lack `priority` and `expiration`.
 * With `groupId`, it is a KafkaContext without a producer, and you need not call `commitOffsets`.
 */
export interface HoldfastContext<Tx = unknown> {
  readonly message: Message;
  /** Only an event of a server with an `inbox` has one. */
  readonly transaction: Tx;
}

/**
 * Gives messages to the handlers of `@EventPattern` and `@MessagePattern`. It starts and stops the app, which several servers may share.
 * Set `concurrency`: with the default of 1, a request waits behind a slow event, and a handler that calls its own service waits for itself.
 *
 * An event whose handler throws has failed, whatever a filter returns. The handler or a filter may throw a verdict. An
 * interceptor that catches the error makes it a success. An event without a handler is parked. If one of a pattern's
 * handlers fails, all run again.
 *
 * A request runs at most once, unless you replay it. If it fails, its caller gets the error, and it is discarded whatever
 * the verdict. Only `nack` parks it. After the `timeout` or the grace period, the caller gets "Internal server error",
 * although a handler that ignores `message.signal` may still have its effect.
 *
 * A request is parked without a reply if it may have begun before, as after a crash or a lost connection. Only a quorum
 * queue of RabbitMQ 4.3 can tell a graceful stop from a crash, so elsewhere set `prefetch` to your `concurrency`. A request
 * is also parked, without running, if the login may not reply, or if its caller names a `replyQueue` that `replyTo` lacks.
 *
 * Neither `app.healthCheck` nor the default brake pauses a queue with a `@MessagePattern`, so its events spend their
 * retries in an outage. Callers should set `expiration`, or a request waits out a stopped service and runs late.
 */
export class HoldfastServer extends Server implements CustomTransportStrategy {
  constructor(app: App, options: HoldfastServerOptions);
  listen(callback: (error?: unknown) => void): Promise<void>;
  close(): Promise<void>;
  /** Throws, because there are no events. */
  on(): never;
  /** Returns the app. */
  unwrap<T = App>(): T;
}

export {};
