"""One pool process, with late acknowledgements and the prefetch of the other variants."""
import os

from celery import Celery
from kombu import Queue
from work import handle

app = Celery(broker=os.environ["AMQP_URL"])
app.conf.update(
    task_queues=[Queue(os.environ["QUEUE"], no_declare=True, queue_arguments={"x-queue-type": "quorum"})],
    task_default_queue=os.environ["QUEUE"],
    task_acks_late=True,
    task_ignore_result=True,
    worker_concurrency=1,
    worker_prefetch_multiplier=100,
    worker_enable_remote_control=False,
)
app.task(name="handle")(handle)
