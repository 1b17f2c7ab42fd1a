"""Imports itself, as a module with more handlers would."""

from holdfast_mq import App

app = App(until_idle="1s")
app.handler("orders", declare=True)(lambda _: None)

if __name__ == "__main__":
    from imported_twice import app as second

    second.handler("mail", declare=True)(lambda _: None)
    app.run()
