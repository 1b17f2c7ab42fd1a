import { Body, Controller, Get, HttpCode, HttpStatus, Post, ServiceUnavailableException } from "@nestjs/common";
import { App, PublishError } from "holdfast-mq";
import { Order } from "./order";

@Controller()
export class WebController {
  constructor(private readonly app: App) {}

  @Post("orders")
  @HttpCode(HttpStatus.ACCEPTED)
  async place(@Body() order: Order): Promise<void> {
    try {
      await this.app.publish(order, { exchange: "shop", key: "shop.orders", type: "order.placed", orderingKey: order.id });
    } catch (cause) {
      // Even if the outcome is unknown, the customer may try again: billing takes each order once.
      throw cause instanceof PublishError ? new ServiceUnavailableException("try again", { cause }) : cause;
    }
  }

  @Get("live")
  async live(): Promise<void> {
    const { live } = await this.app.health();
    if (!live) throw new ServiceUnavailableException();
  }

  @Get("ready")
  async ready(): Promise<void> {
    const { ready } = await this.app.health();
    if (!ready) throw new ServiceUnavailableException();
  }
}
