from holdfast_mq import App
from pydantic import BaseModel

app = App()

class Order(BaseModel):
    id: int

@app.handler("shop/orders", declare=True)
async def ship(order: Order) -> None:
    print("shipping order", order.id, flush=True)

app.run()
