name: An idea
description: Something that Holdfast should do, or do better.
labels: [enhancement]
body:
  - type: textarea
    id: problem
    attributes:
      label: What are you trying to do?
      description: Describe the situation, and what you do about it today.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What would help?
      description: The [design](https://github.com/holdfast-mq/holdfast/blob/main/docs/dev/design.md#refused) lists ideas that we have refused, and why.
