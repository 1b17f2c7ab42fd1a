# The parts of .ci/run that test, the tests of the chart, and once a week the mutations. lint.yml has the rest of .ci/run.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The servers are Debian 12's packages. RabbitMQ 4 runs in a chroot, and some tests mount a small disk.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
      - run: make test
        env:
          HOLDFAST_REQUIRE: rabbitmq3,rabbitmq4,postgres
          HOLDFAST_AGAIN: "1"
          # RocketMQ's suite takes eight minutes, so pull requests leave it out.
          HOLDFAST_LEAVE_OUT: ${{ github.event_name == 'pull_request' && 'rocketmq' || '' }}

  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
      - run: make services chart-test
        env:
          HOLDFAST_LEAVE_OUT: rocketmq

  mutations:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
      - run: make services mutations
        env:
          HOLDFAST_LEAVE_OUT: rocketmq

  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
      - run: make fuzz
      - name: Keep the input that has failed
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: fuzz
          path: "**/testdata/fuzz/"
