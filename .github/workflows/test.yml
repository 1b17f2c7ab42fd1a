# make test and the chart for every change; make test-all and the mutations each night, and make test-all before a release.
# lint.yml has the rest of .ci/run.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The servers are Debian 12's packages. RabbitMQ 4 runs in a chroot, and some tests mount a small disk.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the examples of earlier releases
          persist-credentials: false
      - uses: ./.github/actions/debian
      - run: make test
      - run: make test-all
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
      - name: Keep the logs, and any input that fuzzing has found
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: test-logs
          path: |
            test-logs/
            **/testdata/fuzz/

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
