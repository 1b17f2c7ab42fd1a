"use strict";
// Answers a request of NestJS's client as its own server does. The binary sees to it that a request never runs twice.

const { RpcException } = require("@nestjs/microservices");
const { NO_MESSAGE_HANDLER } = require("@nestjs/microservices/constants.js");
const { App } = require("./app");
const { addFailure, callForReply, unknownErrorText } = require("./nestjs-failures");
const { asText } = require("./text");
const { Park } = require("./verdicts");

/** @import { Serializer, Server, WritePacket } from "@nestjs/microservices" */
/** @import { Message } from "../index" */
/** @import { Event } from "./nestjs-events" */

const unknownError = { err: { status: "error", message: unknownErrorText }, isDisposed: true };

class Request {
  #app;
  #message;
  #serializer;

  /**
   * @param {App} app
   * @param {Message} message
   * @param {Serializer} serializer
   */
  constructor(app, message, serializer) {
    this.#app = app;
    this.#message = message;
    this.#serializer = serializer;
  }

  /**
   * Resolves to the reason for which the request must not run, if there is one. From then on, any failure is the caller's answer.
   * @param {string} pattern
   */
  async open(pattern) {
    if (!this.#message.replyTo) return "it names no reply address";
    return this.#ask("failure", unknownError, pattern.slice(0, 200));
  }

  /** @param {unknown} id */
  refuseUnknownPattern(id) {
    return this.#reply("failure", { id, err: NO_MESSAGE_HANDLER, status: "error" });
  }

  /**
   * Rejects if the handler has failed, whatever its caller gets.
   * @type {(server: Server, handler: Function, event: Event) => Promise<void>}
   */
  answer(server, handler, { data, context, channel }) {
    return callForReply(context, async (hasFailed) => {
      const last = await this.#stream(server, server.transformToObservable(await handler(data, context)));
      if (last.err && !hasFailed()) addFailure(context, last.err instanceof Error ? last.err : new RpcException(last.err));
      await this.#reply(hasFailed() ? "failure" : "done", last);
      if (channel?.rejection) await this.#reply("rejection", last);
    });
  }

  /**
   * Sends each value as it comes, and resolves to the last packet. That waits for the verdict.
   * @type {(server: Server, values: any) => Promise<WritePacket>}
   */
  async #stream(server, values) {
    let sent = Promise.resolve();
    /** @type {WritePacket} */
    const last = await new Promise((resolve) => {
      const subscription = server.send(values, (packet) => {
        if (packet.isDisposed) return resolve(packet);
        sent = sent.then(() => {
          this.#message.signal.throwIfAborted();
          return this.#reply("now", packet);
        });
        sent.catch(() => subscription.unsubscribe()); // or an endless stream would outlive its caller
      });
    });
    await sent;
    return last;
  }

  /** @type {(when: string, packet: object) => Promise<void>} */
  async #reply(when, packet) {
    const error = await this.#ask(when, packet);
    if (error) throw new Park(`the reply was not sent: ${error}`);
  }

  /** @type {(when: string, packet: object, name?: string) => Promise<string | undefined>} */
  async #ask(when, packet, name) {
    const content = this.#serializer.serialize({ ...packet });
    const options = content.options;
    delete content.options;
    const headers = Object.entries(options?.headers ?? {}).filter(([, value]) => value !== undefined && value !== null);
    return App.reply(this.#app, when, this.#message, {
      body: Buffer.from(JSON.stringify(content)).toString("base64"),
      headers: Object.fromEntries(headers.map(([name, value]) => [name, asText(name, value)])),
      content_type: options?.contentType,
      type: options?.type,
    }, name);
  }
}

module.exports = { Request };
