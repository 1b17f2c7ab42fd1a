"""One message kills a child of the pool, and another hangs in an executor, for which Python's exit would wait."""

import multiprocessing
import os
import signal
import sys
import threading
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

from holdfast_mq import App

app = App(grace="1s")


def resize(image):
    if image == "huge":
        os.kill(os.getpid(), signal.SIGKILL)


@app.handler("images", declare=True)
def thumbnail(image: str):
    pool.submit(resize, image).result()
    print(f"resized {image}.", flush=True)


@app.handler("reports", declare=True, timeout="1s")
def hang(_: str):
    print("began to hang", flush=True)
    ThreadPoolExecutor().submit(threading.Event().wait).result()


if __name__ == "__main__":
    pool = ProcessPoolExecutor(1, multiprocessing.get_context(sys.argv[1]))
    app.run()
