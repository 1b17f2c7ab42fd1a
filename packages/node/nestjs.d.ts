import { type CustomTransportStrategy, type Deserializer, type Serializer, Server } from "@nestjs/microservices";
import type { App, Message, QueueSettings } from "./index";

type Source =
  /** Replaces Transport.RMQ. Events work on every broker, and requests on RabbitMQ. */
  | {
      queue: string;
      groupId?: undefined;
      postfixId?: undefined;
      serializer?: Serializer;
      deserializer?: Deserializer;
      /**
       * If false, an event is done only at its `ack`, and is retried if none comes by the `timeout`. If true, it is done when its handler returns.
       * By default, an event whose handler takes the channel waits for its `ack`, and is parked if none comes.
       */
      noAck?: boolean;
    }
  /** Replaces Transport.KAFKA: each pattern is a topic. As in NestJS, the group's name ends in `postfixId`, "-server" by default. */
  | { queue?: undefined; groupId: string; postfixId?: string; serializer?: undefined; deserializer?: undefined; noAck?: undefined };

export type HoldfastServerOptions = Source & Omit<QueueSettings, "batch" | "batchWait" | "batch_wait" | "batch-wait" | "body" | "decoder" | "request" | "type">;

/** What `@Ctx()` gives. It is also an RmqContext, or with `groupId` a KafkaContext. */
export interface HoldfastContext {
  readonly message: Message;
}

/** Gives messages to the handlers of `@EventPattern` and `@MessagePattern`. It starts and stops the app, which several servers may share. */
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
