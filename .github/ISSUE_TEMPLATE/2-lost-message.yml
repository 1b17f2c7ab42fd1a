name: A lost message
description: A message is gone, and nobody has processed it. These reports come first.
labels: [bug, lost message]
body:
  - type: markdown
    attributes:
      value: |
        Save the logs of the service and of the broker now, and do not purge or delete any queue.

        The message may still be there. Try `holdfast parked`, `holdfast messages state:all ID`, `holdfast setaside list`,
        `holdfast outbox list` and `holdfast doctor`. [The guarantees](https://github.com/holdfast-mq/holdfast/blob/main/docs/reference/guarantees.md#losses)
        list the known ways in which a broker loses a message.

        Issues are public. Leave out passwords and real messages.
  - type: textarea
    id: last
    attributes:
      label: Where was the message last seen?
      description: Did the broker confirm it? Did a handler get it, and what did the handler return?
    validations:
      required: true
  - type: textarea
    id: events
    attributes:
      label: What else happened at that time?
      description: For example a deploy, a crash, a restart of the broker, a full disk or a replay.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Holdfast's version
      description: From `holdfast version`, or from your `go.mod`.
    validations:
      required: true
  - type: input
    id: servers
    attributes:
      label: Broker and database, with their versions
      placeholder: RabbitMQ 4.3 with quorum queues, PostgreSQL 17
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: The queue and the consumer
      description: The queue's arguments and policies, and the consumer's policy or flags.
  - type: textarea
    id: log
    attributes:
      label: Logs, counters and the doctor
      description: The consumer's log, its counters, and the output of `holdfast doctor`.
      render: text
