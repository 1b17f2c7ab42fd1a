# The configuration of holdfast.service. All settings:
# https://github.com/holdfast-mq/holdfast/blob/main/docs/serve.md
#
# 1. Write your broker's URL into /etc/holdfast/broker.url, and name your queues below.
# 2. sudo -u holdfast holdfast serve --config /etc/holdfast/holdfast.yaml --check
# 3. sudo systemctl enable --now holdfast
# 4. Open http://localhost:9464. Until you configure a login, every user of this machine is an admin there.

store:
  # It has the only copy of the messages that it takes, so back it up.
  url: sqlite:/var/lib/holdfast/store.db

brokers:
  default:
    url: {file: broker.url}
    # RabbitMQ's management API, if it is not on the broker's host at the usual port.
    #management: {file: management.url}
    # Queues that your services consume. The store takes their parked messages.
    queues: []
    # Dead-letter queues of other libraries. The store empties them.
    dead_letters: []
