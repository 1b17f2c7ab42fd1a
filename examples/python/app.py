from holdfast_mq import App, Park
from pydantic import BaseModel

app = App()

class Order(BaseModel):
    id: int

@app.handler("shop/orders", type="shop.order.placed", declare=True)
async def ship(order: Order) -> None:
    if order.id < 0:
        raise Park("no such order")  # never; Busy means later, and other errors are retried
    print("shipping order", order.id, flush=True)

app.run()
