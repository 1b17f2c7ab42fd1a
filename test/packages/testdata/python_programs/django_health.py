"""The Django example's clean-up, and the manual's health check."""

from django.db import close_old_connections, connection
from holdfast_mq import App
from mysql_support import set_up_django

set_up_django()
app = App()
app.after_message(close_old_connections)


def ask_database():
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")


app.health_check(ask_database)


@app.handler("orders", declare=True)
def handle(name: str):
    ask_database()
    print(f"handled {name}.", flush=True)


app.run()
