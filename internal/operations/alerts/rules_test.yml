# Each alert in a case in which it fires and one, near to it, in which it does not: promtool test rules rules_test.yml.
# A name begins with the alert. The texts are as a person reads them.
rule_files: [services.yml, broker.yml]
evaluation_interval: 1m
tests:
  - name: 'HoldfastConsumerDetached fires: for a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_attached{queue="orders"}', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastConsumerDetached
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The consumer of orders is not attached"
              description: "What users see: work from this queue has stopped. Its service still runs, and may report that it is healthy."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/broker-unavailable.md#detection"
  - name: 'HoldfastConsumerDetached does not fire: of a consumer that is back within a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_attached{queue="orders"}', values: '1 0 1x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastConsumerDetached, exp_alerts: []}
  - name: 'HoldfastConsumerUnproven fires: attached, and proven three minutes ago for the last time'
    interval: 1m
    input_series:
      - {series: 'holdfast_attached{queue="orders"}', values: '1x10'}
      - {series: 'holdfast_proven_timestamp_seconds{queue="orders"}', values: '0 60 60x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastConsumerUnproven
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The consumer of orders reports that it is attached, but the broker has not confirmed it for two minutes"
              description: "What users see: work from this queue has probably stopped."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastConsumerUnproven does not fire: of a consumer that proves itself each minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_attached{queue="orders"}', values: '1x10'}
      - {series: 'holdfast_proven_timestamp_seconds{queue="orders"}', values: '0+60x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: HoldfastConsumerUnproven, exp_alerts: []}
  - name: 'HoldfastCredentialsRefused fires: for a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_credentials_refused{queue="orders"}', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastCredentialsRefused
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The broker refuses the login of the consumer of orders"
              description: "What users see: only this service has stopped. All others work."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/credential-drift.md#detection"
  - name: 'HoldfastCredentialsRefused does not fire: of one refusal while a password is changed'
    interval: 1m
    input_series:
      - {series: 'holdfast_credentials_refused{queue="orders"}', values: '0 1 0x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastCredentialsRefused, exp_alerts: []}
  - name: 'HoldfastPublishBlocked fires: for a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_blocked{queue="orders"}', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastPublishBlocked
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The broker accepts no publishes from the consumer of orders"
              description: "What users see: everything that an event should trigger is late. Messages that fail wait, too."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastPublishBlocked does not fire: of an alarm that ends by itself'
    interval: 1m
    input_series:
      - {series: 'holdfast_blocked{queue="orders"}', values: '0 1 0x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastPublishBlocked, exp_alerts: []}
  - name: 'HoldfastSettlementsStuck fires: for five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_stuck{queue="orders"}', values: '0 3x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastSettlementsStuck
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "3 messages of orders cannot be retried, held or parked: the broker refuses their copies, or no queue takes them"
              description: "What users see: what these messages asked for is not done. The consumer keeps trying to store their copies."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastSettlementsStuck does not fire: of one that is settled in the end'
    interval: 1m
    input_series:
      - {series: 'holdfast_stuck{queue="orders"}', values: '0 3x3 0x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastSettlementsStuck, exp_alerts: []}
  - name: 'HoldfastSlowHandlers fires: at the first'
    interval: 1m
    input_series:
      - {series: 'holdfast_slow_handlers_total{queue="orders"}', values: '0x5 1x15'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastSlowHandlers
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'warning'}
            exp_annotations:
              summary: "A handler of orders ignored its timeout, and may run twice"
              description: "What users see: some things happen twice, or very late."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastSlowHandlers does not fire: of one in the past'
    interval: 1m
    input_series:
      - {series: 'holdfast_slow_handlers_total{queue="orders"}', values: '0x5 1x40'}
    alert_rule_test:
      - {eval_time: 30m, alertname: HoldfastSlowHandlers, exp_alerts: []}
  - name: 'HoldfastFlapping fires: at one a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_detached_total{queue="orders"}', values: '0+1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: HoldfastFlapping
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'warning'}
            exp_annotations:
              summary: "The consumer of orders keeps attaching and detaching"
              description: "What users see: things are late, and sometimes happen twice."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastFlapping does not fire: of a few reconnects'
    interval: 1m
    input_series:
      - {series: 'holdfast_detached_total{queue="orders"}', values: '0+1x5 5x30'}
    alert_rule_test:
      - {eval_time: 14m, alertname: HoldfastFlapping, exp_alerts: []}
  - name: 'HoldfastPoison fires: at the first, whatever the kind'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_total{queue="orders",reason="malformed"}', values: '0x5 2x15'}
      - {series: 'holdfast_parked_total{queue="orders",reason="verdict"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastPoison
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'warning'}
            exp_annotations:
              summary: "2 messages of orders were parked because they can never be processed as they are"
              description: "What users see: what these messages asked for is not done."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/poison-message.md#detection"
  - name: 'HoldfastPoison does not fire: of retries that were exhausted'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_total{queue="orders",reason="exhausted"}', values: '0x5 50x15'}
      - {series: 'holdfast_parked_total{queue="orders",reason="malformed"}', values: '7x20'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastPoison, exp_alerts: []}
  - name: 'HoldfastCrashLoop fires: at the first'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_total{queue="orders",reason="crash_loop"}', values: '0x5 1x15'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastCrashLoop
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "A message of orders kept crashing its service, and was parked without running again"
              description: "What users see: things are late, because the service restarted again and again."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/poison-message.md#detection"
  - name: 'HoldfastCrashLoop does not fire: of a message that its handler parks'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_total{queue="orders",reason="verdict"}', values: '0x5 1x15'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastCrashLoop, exp_alerts: []}
  - name: 'HoldfastExhausted fires: of a dependency that is down'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_total{queue="orders",reason="exhausted"}', values: '0x30 6x30'}
      - {series: 'holdfast_parked_total{queue="orders",reason="laps_exhausted"}', values: '0x30 6x30'}
    alert_rule_test:
      - eval_time: 60m
        alertname: HoldfastExhausted
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "12 messages of orders were parked within an hour after all their retries: probably a dependency is at fault, not the messages"
              description: "What users see: many things did not happen, and none of them will until somebody replays the messages."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/poison-message.md#detection"
  - name: 'HoldfastExhausted does not fire: of five in an hour'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_total{queue="orders",reason="exhausted"}', values: '0x30 5x30'}
    alert_rule_test:
      - {eval_time: 60m, alertname: HoldfastExhausted, exp_alerts: []}
  - name: 'HoldfastFailing fires: on a busy queue, whose outage begins at 20m'
    interval: 1m
    input_series:
      - {series: 'holdfast_exhausted_holds_total{queue="orders"}', values: '0x22 47+60x20'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '0+60x20 1200x22'}
    alert_rule_test:
      - eval_time: 23m
        alertname: HoldfastFailing
        exp_alerts: &failing
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The service of orders fails for many messages, which wait for it"
              description: "What users see: work from this queue is late. The messages come back by themselves, but by default are parked if they still fail after two hours."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/failing-service.md#detection"
      - {eval_time: 40m, alertname: HoldfastFailing, exp_alerts: *failing}
  - name: 'HoldfastFailing fires: although the service ignores six events in ten'
    interval: 1m
    input_series:
      - {series: 'holdfast_exhausted_holds_total{queue="orders"}', values: '0x22 17+24x20'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '0+60x20 1236+36x22'}
    alert_rule_test:
      - {eval_time: 25m, alertname: HoldfastFailing, exp_alerts: *failing}
      - {eval_time: 40m, alertname: HoldfastFailing, exp_alerts: *failing}
  - name: 'HoldfastFailing fires: for a single message at 20m, and between its holds'
    interval: 1m
    input_series:
      - {series: 'holdfast_exhausted_holds_total{queue="orders"}', values: '0x22 1x9 2x9'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '7x42'}
    alert_rule_test:
      - {eval_time: 23m, alertname: HoldfastFailing, exp_alerts: *failing}
      - {eval_time: 30m, alertname: HoldfastFailing, exp_alerts: *failing}
      - {eval_time: 40m, alertname: HoldfastFailing, exp_alerts: *failing}
  - name: 'HoldfastFailing fires: in a second outage at 40m, which parks no sample'
    interval: 1m
    input_series:
      - {series: 'holdfast_exhausted_holds_total{queue="orders"}', values: '0+6x5 30x36 35+6x5'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '0x5 6+6x34 210x8'}
    alert_rule_test:
      - {eval_time: 43m, alertname: HoldfastFailing, exp_alerts: *failing}
  - name: 'HoldfastFailing fires: for calls that hang from 20m on'
    interval: 1m
    input_series:
      - {series: 'holdfast_refused_total{queue="orders"}', values: '0x21 8+16x10'}
      - {series: 'holdfast_condition{queue="orders",condition="failing"}', values: '0x20 1x11'}
    alert_rule_test:
      - {eval_time: 25m, alertname: HoldfastFailing, exp_alerts: *failing}
  - name: 'HoldfastFailing does not fire: for poison that is held beside flowing work'
    interval: 1m
    input_series:
      - {series: 'holdfast_exhausted_holds_total{queue="orders"}', values: '0x22 1x9 2x9'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '0+2x42'}
    alert_rule_test:
      - {eval_time: 23m, alertname: HoldfastFailing, exp_alerts: []}
      - {eval_time: 24m, alertname: HoldfastFailing, exp_alerts: []}
      - {eval_time: 33m, alertname: HoldfastFailing, exp_alerts: []}
  - name: 'HoldfastFailing does not fire: after the recovery'
    interval: 1m
    input_series:
      - {series: 'holdfast_exhausted_holds_total{queue="orders"}', values: '0+60x20 1200x20'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '0x20 180+180x10'}
    alert_rule_test:
      - {eval_time: 27m, alertname: HoldfastFailing, exp_alerts: []}
  - name: 'HoldfastFailing does not fire: behind a rate limit'
    interval: 1m
    input_series:
      - {series: 'holdfast_refused_total{queue="orders"}', values: '0+100x20'}
      - {series: 'holdfast_condition{queue="orders",condition="failing"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 15m, alertname: HoldfastFailing, exp_alerts: []}
  - name: 'HoldfastBraked fires: at once'
    interval: 1m
    input_series:
      - {series: 'holdfast_braked{queue="orders"}', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastBraked
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The brake has paused the consumer of orders: most of its messages fail"
              description: "What users see: everything from this queue waits, on purpose. Fix the service. If the messages are wrong, park them with holdfast queue pass-brake orders."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/failing-service.md#detection"
  - name: 'HoldfastBraked does not fire: of a brake that is released'
    interval: 1m
    input_series:
      - {series: 'holdfast_braked{queue="orders"}', values: '0 1 0x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastBraked, exp_alerts: []}
  - name: 'HoldfastOutage fires: within five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_outage{queue="orders"}', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastOutage
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The consumer of orders takes no messages, because a dependency is down"
              description: "What users see: everything from this queue is late. It continues by itself once the dependency answers."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastOutage fires: for a stalled strict order'
    interval: 1m
    input_series:
      - {series: 'holdfast_stalled{queue="orders"}', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastOutage
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The consumer of orders takes no messages, because a dependency is down"
              description: "What users see: everything from this queue is late. It continues by itself once the dependency answers."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastOutage does not fire: of a dependency that is restarted'
    interval: 1m
    input_series:
      - {series: 'holdfast_outage{queue="orders"}', values: '0 1x3 0x10'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastOutage, exp_alerts: []}
  - name: 'HoldfastHolding fires: for half an hour'
    interval: 1m
    input_series:
      - {series: 'holdfast_settled_total{queue="orders",fate="held"}', values: '0+1x90'}
    alert_rule_test:
      - eval_time: 40m
        alertname: HoldfastHolding
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'warning'}
            exp_annotations:
              summary: "Messages of orders have been held for half an hour: the service or a dependency may be at fault"
              description: "What users see: what these messages asked for is late. Holdfast keeps trying, by default for two hours."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/failing-service.md#detection"
  - name: 'HoldfastHolding fires: refused for half an hour'
    interval: 1m
    input_series:
      - {series: 'holdfast_refused_total{queue="orders"}', values: '0+1x90'}
    alert_rule_test:
      - eval_time: 40m
        alertname: HoldfastHolding
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'warning'}
            exp_annotations:
              summary: "Messages of orders have been held for half an hour: the service or a dependency may be at fault"
              description: "What users see: what these messages asked for is late. Holdfast keeps trying, by default for two hours."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/failing-service.md#detection"
  - name: 'HoldfastHolding does not fire: of one that is held once'
    interval: 1m
    input_series:
      - {series: 'holdfast_settled_total{queue="orders",fate="held"}', values: '0x5 1x85'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '0+100x90'}
    alert_rule_test:
      - {eval_time: 36m, alertname: HoldfastHolding, exp_alerts: []}
  - name: 'HoldfastCrashes fires: one a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_crashes_total{queue="orders"}', values: '0+1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: HoldfastCrashes
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'warning'}
            exp_annotations:
              summary: "Consumers of orders keep crashing or disconnecting with messages in hand"
              description: "What users see: things are late, and sometimes happen twice."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastCrashes does not fire: of one process that is killed with some messages in hand'
    interval: 1m
    input_series:
      - {series: 'holdfast_crashes_total{queue="orders"}', values: '0x5 5x30'}
    alert_rule_test:
      - {eval_time: 12m, alertname: HoldfastCrashes, exp_alerts: []}
  - name: 'HoldfastUnsettled fires: three a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_unsettled_total{queue="orders"}', values: '0+3x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: HoldfastUnsettled
        exp_alerts:
          - exp_labels: {queue: 'orders', severity: 'warning'}
            exp_annotations:
              summary: "The broker does not confirm copies of messages from orders"
              description: "What users see: some things happen twice."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastUnsettled does not fire: of one reconnect with many in flight'
    interval: 1m
    input_series:
      - {series: 'holdfast_unsettled_total{queue="orders"}', values: '0x5 15x30'}
    alert_rule_test:
      - {eval_time: 12m, alertname: HoldfastUnsettled, exp_alerts: []}
  - name: 'HoldfastParkedMany fires: a thousand within an hour'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders.parked",role="parked"}', values: '0x60 0+20x50'}
    alert_rule_test:
      - eval_time: 110m
        alertname: HoldfastParkedMany
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders.parked', severity: 'critical'}
            exp_annotations:
              summary: "orders.parked has 980 more parked or dead-lettered messages than an hour ago"
              description: "What users see: many things did not happen within the last hour."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastParkedMany does not fire: of a thousand that are old'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders.parked",role="parked"}', values: '1000x110'}
    alert_rule_test:
      - {eval_time: 110m, alertname: HoldfastParkedMany, exp_alerts: []}
  - name: 'HoldfastParkedOld fires: one message for two days'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_oldest_seconds{vhost="/",queue="orders.parked"}', values: '172800+60x90'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders.parked",role="parked"}', values: '1x90'}
    alert_rule_test:
      - eval_time: 70m
        alertname: HoldfastParkedOld
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders.parked', severity: 'warning'}
            exp_annotations:
              summary: "The oldest message in orders.parked has waited for a person for more than a day"
              description: "What users see: one thing or a few did not happen, some of them days ago. This is an old problem, not a new one."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastParkedOld does not fire: of a thousand within an hour'
    interval: 1m
    input_series:
      - {series: 'holdfast_parked_oldest_seconds{vhost="/",queue="orders.parked"}', values: '0+60x90'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders.parked",role="parked"}', values: '0+20x90'}
    alert_rule_test:
      - {eval_time: 70m, alertname: HoldfastParkedOld, exp_alerts: []}
  - name: 'HoldfastParkedMany fires: once for a store with two serves'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_waiting{broker="default",queue="orders.parked",instance="a"}', values: '0+3x90'}
      - {series: 'holdfast_store_waiting{broker="default",queue="orders.parked",instance="b"}', values: '0+3x90'}
    alert_rule_test:
      - eval_time: 70m
        alertname: HoldfastParkedMany
        exp_alerts:
          - exp_labels: {broker: 'default', queue: 'orders.parked', severity: 'critical'}
            exp_annotations:
              summary: "orders.parked has 180 more parked or dead-lettered messages than an hour ago"
              description: "What users see: many things did not happen within the last hour."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastParkedMany does not fire: two serves report the same sixty'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_waiting{broker="default",queue="orders.parked",instance="a"}', values: '0+1x90'}
      - {series: 'holdfast_store_waiting{broker="default",queue="orders.parked",instance="b"}', values: '0+1x90'}
    alert_rule_test:
      - {eval_time: 70m, alertname: HoldfastParkedMany, exp_alerts: []}
  - name: 'HoldfastParkedOld fires: the queue is empty and the message is in the store'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_oldest_seconds{broker="default",queue="orders.parked",instance="a"}', values: '172800+60x90'}
      - {series: 'holdfast_store_oldest_seconds{broker="default",queue="orders.parked",instance="b"}', values: '172800+60x90'}
      - {series: 'holdfast_parked_oldest_seconds{vhost="/",queue="orders.parked"}', values: '0x90'}
    alert_rule_test:
      - eval_time: 70m
        alertname: HoldfastParkedOld
        exp_alerts:
          - exp_labels: {broker: 'default', queue: 'orders.parked', severity: 'warning'}
            exp_annotations:
              summary: "The oldest message in orders.parked has waited for a person for more than a day"
              description: "What users see: one thing or a few did not happen, some of them days ago. This is an old problem, not a new one."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastStoreFailing fires: for five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_trouble', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastStoreFailing
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "holdfast serve cannot do all the work of the failure store"
              description: "What users see: replays may stand still. New failures stay on the broker, and none is lost."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastStoreFailing does not fire: the database restarts'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_trouble', values: '0 1 1 0x10'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastStoreFailing, exp_alerts: []}
  - name: 'HoldfastStoreFailing does not fire: only a queue is missing'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_trouble', values: '1x10'}
      - {series: 'holdfast_store_up', values: '1x10'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastStoreFailing, exp_alerts: []}
  - name: 'HoldfastStoreBrokerFailing fires: with the broker and the queue'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_broker_trouble{broker="hr",queue="tasks.dlq"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastStoreBrokerFailing
        exp_alerts:
          - exp_labels: {broker: 'hr', queue: 'tasks.dlq', severity: 'critical'}
            exp_annotations:
              summary: "holdfast serve cannot work on the queue tasks.dlq of the broker hr"
              description: "What users see: its new failures may stay on the broker, and its replays may stand still. Other queues go on."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastStoreBrokerFailing does not fire: the broker restarts'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_broker_trouble{broker="hr"}', values: '1 1 stale'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastStoreBrokerFailing, exp_alerts: []}
  - name: 'HoldfastConfigRefused fires: for a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_config_refused', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastConfigRefused
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: "holdfast serve cannot use its changed file, and runs the earlier version"
              description: "What users see: the change has no effect, so a token that it removes still works. A restart may fail."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastConfigRefused does not fire: the file is corrected at once'
    interval: 1m
    input_series:
      - {series: 'holdfast_config_refused', values: '0 1 0x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastConfigRefused, exp_alerts: []}
  - name: 'HoldfastStrays fires: for five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="holdfast.unrouted",role="strays"}', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastStrays
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'holdfast.unrouted', role: 'strays', severity: 'warning'}
            exp_annotations:
              summary: "Messages could not return, since their queue or its binding is gone, or the broker has restarted"
              description: "What users see: what these messages asked for was not retried."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastStrays does not fire: of parked messages'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="holdfast.unrouted",role="strays"}', values: '0x10'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders.parked",role="parked"}', values: '5x10'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastStrays, exp_alerts: []}
  - name: 'HoldfastDeadLetterBuffer fires: for ten minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_dead_letter_messages{vhost="/",queue="holdfast.retry.1000",role="rung"}', values: '50x15'}
    alert_rule_test:
      - eval_time: 11m
        alertname: HoldfastDeadLetterBuffer
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'holdfast.retry.1000', role: 'rung', severity: 'critical'}
            exp_annotations:
              summary: "50 dead-lettered messages cannot leave holdfast.retry.1000: no queue takes them"
              description: "What users see: delayed or rejected messages neither come back nor appear in another queue."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastDeadLetterBuffer does not fire: of queues from which messages go on'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_dead_letter_messages{vhost="/",queue="holdfast.retry.1000",role="rung"}', values: '50 40 0 30 0x10'}
      - {series: 'holdfast_queue_dead_letter_messages{vhost="/",queue="delay",role="waiting"}', values: '1 2 1x15'}
    alert_rule_test:
      - {eval_time: 11m, alertname: HoldfastDeadLetterBuffer, exp_alerts: []}
  - name: 'HoldfastQueueUnconsumed fires: for five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders",role="source"}', values: '5x10'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastQueueUnconsumed
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', severity: 'critical'}
            exp_annotations:
              summary: "orders has messages and no consumer"
              description: "What users see: work from this queue has stopped, and no service reports an error."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastQueueUnconsumed does not fire: of a queue that is empty, a hold queue, and a restart'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders",role="source"}', values: '0x10'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '0x10'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="mail.hold",role="hold"}', values: '9x10'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="mail.hold",role="hold"}', values: '0x10'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="mail",role="source"}', values: '9x10'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="mail",role="source"}', values: '1 0 0 1x10'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastQueueUnconsumed, exp_alerts: []}
  - name: 'HoldfastQueueUnfetched fires: when a worker that always came stays away'
    interval: 5m
    input_series:
      - {series: 'holdfast_queue_ready{vhost="/",queue="default",role="fetched"}', values: '5x100'}
      - {series: 'holdfast_queue_finished_total{vhost="/",queue="default",role="fetched"}', values: '0+10x72 720x28'}
    alert_rule_test:
      - eval_time: 390m
        alertname: HoldfastQueueUnfetched
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'default', role: 'fetched', severity: 'critical'}
            exp_annotations:
              summary: "Nobody fetches the messages of default any more"
              description: "What users see: work from this queue has stopped, and no service reports an error."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastQueueUnfetched does not fire: between two runs of a job that comes once an hour'
    interval: 5m
    input_series:
      - {series: 'holdfast_queue_ready{vhost="/",queue="nightly",role="fetched"}', values: '5x100'}
      - {series: 'holdfast_queue_finished_total{vhost="/",queue="nightly",role="fetched"}', values: '0x11 50x11 100x11 150x11 200x11 250x11 300x30'}
    alert_rule_test:
      - {eval_time: 390m, alertname: HoldfastQueueUnfetched, exp_alerts: []}
  - name: 'HoldfastQueueQuiet fires: when nothing moves for a quarter of an hour'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_ready{vhost="/",queue="orders",role="source"}', values: '5x20'}
      - {series: 'holdfast_queue_unacked{vhost="/",queue="orders",role="source"}', values: '10x20'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '1x20'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '70x20'}
    alert_rule_test:
      - eval_time: 17m
        alertname: HoldfastQueueQuiet
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', severity: 'critical'}
            exp_annotations:
              summary: "orders has consumers and messages, but nothing moves"
              description: "What users see: work from this queue has stopped, although its service is connected and looks healthy."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastQueueQuiet does not fire: of a backlog that grows while messages are settled, nor of one that shrinks'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_ready{vhost="/",queue="orders",role="source"}', values: '5+10x20'}
      - {series: 'holdfast_queue_unacked{vhost="/",queue="orders",role="source"}', values: '10x20'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '1x20'}
      - {series: 'holdfast_settled_total{queue="orders",fate="done"}', values: '70+5x20'}
      - {series: 'holdfast_queue_ready{vhost="/",queue="foreign",role="source"}', values: '5+10x20'}
      - {series: 'holdfast_queue_unacked{vhost="/",queue="foreign",role="source"}', values: '10x20'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="foreign",role="source"}', values: '1x20'}
      - {series: 'holdfast_queue_finished_total{vhost="/",queue="foreign",role="source"}', values: '70+5x20'}
      - {series: 'holdfast_queue_ready{vhost="/",queue="mail",role="source"}', values: '900-10x20'}
      - {series: 'holdfast_queue_unacked{vhost="/",queue="mail",role="source"}', values: '10x20'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="mail",role="source"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 17m, alertname: HoldfastQueueQuiet, exp_alerts: []}
  - name: 'HoldfastOutboxLate fires: by destination'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_oldest_seconds{destination="orders",state="pending"}', values: '0+60x10'}
      - {series: 'holdfast_outbox_oldest_seconds{destination="mail",state="pending"}', values: '2x10'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastOutboxLate
        exp_alerts:
          - exp_labels: {destination: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "The oldest row for orders has waited for 8m 0s"
              description: "What users see: changes are saved, but what should follow from them does not happen."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastOutboxLate does not fire: of rows that are published within five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_oldest_seconds{destination="orders",state="pending"}', values: '0 200 290 0 250x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: HoldfastOutboxLate, exp_alerts: []}
  - name: 'HoldfastOutboxStuck fires: after a quarter of an hour, and five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_oldest_seconds{destination="orders",state="publishing"}', values: '0+60x30'}
    alert_rule_test:
      - eval_time: 22m
        alertname: HoldfastOutboxStuck
        exp_alerts:
          - exp_labels: {destination: 'orders', severity: 'critical'}
            exp_annotations:
              summary: "A relay claimed rows for orders and never finished them, and no other relay has taken them over"
              description: "What users see: some of these events may be missing."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#recovery"
  - name: 'HoldfastOutboxStuck does not fire: of rows that are pending, or claimed a while ago'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_oldest_seconds{destination="orders",state="publishing"}', values: '30x30'}
      - {series: 'holdfast_outbox_oldest_seconds{destination="orders",state="pending"}', values: '0+60x30'}
    alert_rule_test:
      - {eval_time: 22m, alertname: HoldfastOutboxStuck, exp_alerts: []}
  - name: 'HoldfastOutboxFailed fires: by class, whoever else tells the same'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_rows{destination="orders",state="failed",class="unrouted",instance="a"}', values: '0 2x10'}
      - {series: 'holdfast_outbox_rows{destination="orders",state="failed",class="unrouted",instance="b"}', values: '0 2x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastOutboxFailed
        exp_alerts:
          - exp_labels: {destination: 'orders', class: 'unrouted', severity: 'critical'}
            exp_annotations:
              summary: "2 rows for orders failed: unrouted"
              description: "What users see: what these events should trigger does not happen until somebody rearms the rows."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#recovery"
  - name: 'HoldfastOutboxFailed does not fire: of rows that are published, or are tried again'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_rows{destination="orders",state="published",class="none"}', values: '900x10'}
      - {series: 'holdfast_outbox_rows{destination="orders",state="pending",class="unreachable"}', values: '5x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastOutboxFailed, exp_alerts: []}
  - name: 'HoldfastOutboxHeldBack fires: by a transaction of six minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_blocker_seconds', values: '0+60x10'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastOutboxHeldBack
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "An open transaction has kept outbox rows waiting for 8m 0s"
              description: "What users see: changes to some orders, customers or accounts are saved, but nothing follows from them."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastOutboxHeldBack does not fire: of transactions that end'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_blocker_seconds', values: '0 60 120 180 0 60 120 180 0'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastOutboxHeldBack, exp_alerts: []}
  - name: 'HoldfastRelayBlocked fires: for a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_relay_blocked', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastRelayBlocked
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "The broker accepts nothing from the relay: it is blocked, not slow"
              description: "What users see: nothing that an event should trigger happens."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastRelayBlocked does not fire: of an alarm that ends by itself'
    interval: 1m
    input_series:
      - {series: 'holdfast_relay_blocked', values: '0 1 0x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastRelayBlocked, exp_alerts: []}
  - name: 'HoldfastRelayNoDatabase fires: for a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_relay_up', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastRelayNoDatabase
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "A relay gets no answer from its database"
              description: "What users see: nothing that an event should trigger happens."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastRelayNoDatabase does not fire: of a fail-over within a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_relay_up', values: '1 0 1x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastRelayNoDatabase, exp_alerts: []}
  - name: 'HoldfastDestinationClosed fires: for five minutes, of that destination'
    interval: 1m
    input_series:
      - {series: 'holdfast_relay_destination_open{destination="mail"}', values: '1 0x10'}
      - {series: 'holdfast_relay_destination_open{destination="orders"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastDestinationClosed
        exp_alerts:
          - exp_labels: {destination: 'mail', severity: 'critical'}
            exp_annotations:
              summary: "The relay cannot publish to mail: it is missing or forbidden, or it refuses rows"
              description: "What users see: the events for this destination wait. All others are published."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/binding-nothing-publishes.md#detection"
  - name: 'HoldfastDestinationClosed does not fire: of one that opens again'
    interval: 1m
    input_series:
      - {series: 'holdfast_relay_destination_open{destination="mail"}', values: '1 0x3 1x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastDestinationClosed, exp_alerts: []}
  - name: 'HoldfastDuplicatesMany fires: twelve a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_inbox_duplicates{consumer="billing"}', values: '0+12x30'}
    alert_rule_test:
      - eval_time: 25m
        alertname: HoldfastDuplicatesMany
        exp_alerts:
          - exp_labels: {consumer: 'billing', severity: 'info'}
            exp_annotations:
              summary: "billing receives many duplicates. Its inbox recognises them, but find out where they come from"
              description: "What users see: nothing."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/duplicate-delivery.md#detection"
  - name: 'HoldfastDuplicatesMany does not fire: of some duplicates, and of records that are removed with age'
    interval: 1m
    input_series:
      - {series: 'holdfast_inbox_duplicates{consumer="billing"}', values: '0+3x30'}
      - {series: 'holdfast_inbox_duplicates{consumer="mail"}', values: '9000x10 100x20'}
    alert_rule_test:
      - {eval_time: 25m, alertname: HoldfastDuplicatesMany, exp_alerts: []}
  - name: 'HoldfastSetAside fires: of a reason that was never there before'
    interval: 1m
    input_series:
      - {series: 'up{job="billing",instance="a"}', values: '1x40'}
      - {series: 'holdfast_set_aside{job="billing",instance="a",consumer="billing",reason="gap"}', values: '_x20 1x20'}
    alert_rule_test:
      - eval_time: 26m
        alertname: HoldfastSetAside
        exp_alerts:
          - exp_labels: {consumer: 'billing', reason: 'gap', severity: 'warning'}
            exp_annotations:
              summary: "billing sets messages aside: gap"
              description: "What users see: a status that does not change."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/out-of-order.md#detection"
  - name: 'HoldfastSetAside does not fire: of what has been there since before anybody looked'
    interval: 1m
    input_series:
      - {series: 'up{job="billing",instance="a"}', values: '_x20 1x20'}
      - {series: 'holdfast_set_aside{job="billing",instance="a",consumer="billing",reason="gap"}', values: '_x20 4x20'}
    alert_rule_test:
      - {eval_time: 27m, alertname: HoldfastSetAside, exp_alerts: []}
  - name: 'HoldfastSetAside fires: of one more'
    interval: 1m
    input_series:
      - {series: 'holdfast_set_aside{consumer="billing",reason="gap"}', values: '4x20 5x20'}
    alert_rule_test:
      - eval_time: 26m
        alertname: HoldfastSetAside
        exp_alerts:
          - exp_labels: {consumer: 'billing', reason: 'gap', severity: 'warning'}
            exp_annotations:
              summary: "billing sets messages aside: gap"
              description: "What users see: a status that does not change."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/out-of-order.md#detection"
  - name: 'HoldfastSetAside does not fire: of what is taken up again'
    interval: 1m
    input_series:
      - {series: 'holdfast_set_aside{consumer="billing",reason="gap"}', values: '4x20 3x20'}
    alert_rule_test:
      - {eval_time: 26m, alertname: HoldfastSetAside, exp_alerts: []}
  - name: 'HoldfastSetAside fires: of a reason that is back after three hours'
    interval: 1m
    input_series:
      - {series: 'up{job="billing",instance="a"}', values: '1x250'}
      - {series: 'holdfast_set_aside{job="billing",instance="a",consumer="billing",reason="gap"}', values: '1x5 _x180 1x30'}
    alert_rule_test:
      - eval_time: 195m
        alertname: HoldfastSetAside
        exp_alerts:
          - exp_labels: {consumer: 'billing', reason: 'gap', severity: 'warning'}
            exp_annotations:
              summary: "billing sets messages aside: gap"
              description: "What users see: a status that does not change."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/out-of-order.md#detection"
  - name: 'HoldfastSetAside does not fire: of what could not be asked for, for half an hour'
    interval: 1m
    input_series:
      - {series: 'up{job="billing",instance="a"}', values: '1x90'}
      - {series: 'holdfast_set_aside{job="billing",instance="a",consumer="billing",reason="gap"}', values: '4x20 _x30 4x30'}
    alert_rule_test:
      - {eval_time: 59m, alertname: HoldfastSetAside, exp_alerts: []}
  - name: 'HoldfastSetAsideOld fires: of more than a day'
    interval: 1m
    input_series:
      - {series: 'holdfast_set_aside_oldest_seconds{consumer="billing",reason="gap"}', values: '86000+60x90'}
    alert_rule_test:
      - eval_time: 75m
        alertname: HoldfastSetAsideOld
        exp_alerts:
          - exp_labels: {consumer: 'billing', reason: 'gap', severity: 'warning'}
            exp_annotations:
              summary: "Messages that billing set aside for gap have waited for more than a day"
              description: "What users see: a status that has not changed for a day."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/out-of-order.md#recovery"
  - name: 'HoldfastSetAsideOld does not fire: of less than a day'
    interval: 1m
    input_series:
      - {series: 'holdfast_set_aside_oldest_seconds{consumer="billing",reason="gap"}', values: '3600+60x90'}
    alert_rule_test:
      - {eval_time: 75m, alertname: HoldfastSetAsideOld, exp_alerts: []}
  - name: 'HoldfastOutboxUnpruned fires: of ten days'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_published_oldest_seconds', values: '864000x90'}
    alert_rule_test:
      - eval_time: 75m
        alertname: HoldfastOutboxUnpruned
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: "Nobody removes published outbox rows: the oldest is 10d 0h 0m 0s old"
              description: "What users see: nothing, until the database's disk is full."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/duplicate-delivery.md#rows-that-nobody-removes"
  - name: 'HoldfastOutboxUnpruned does not fire: of what relays remove today'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_published_oldest_seconds', values: '604860x90'}
    alert_rule_test:
      - {eval_time: 75m, alertname: HoldfastOutboxUnpruned, exp_alerts: []}
  - name: 'HoldfastInboxUnpruned fires: of sixteen days'
    interval: 1m
    input_series:
      - {series: 'holdfast_inbox_oldest_seconds{consumer="billing"}', values: '1382400x90'}
    alert_rule_test:
      - eval_time: 75m
        alertname: HoldfastInboxUnpruned
        exp_alerts:
          - exp_labels: {consumer: 'billing', severity: 'warning'}
            exp_annotations:
              summary: "Nobody removes the inbox records of billing: the oldest is 16 days old"
              description: "What users see: nothing, until the database's disk is full."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/duplicate-delivery.md#rows-that-nobody-removes"
  - name: 'HoldfastInboxUnpruned does not fire: while a message is parked for a few days'
    interval: 1m
    input_series:
      - {series: 'holdfast_inbox_oldest_seconds{consumer="billing"}', values: '950400x90'}
    alert_rule_test:
      - {eval_time: 75m, alertname: HoldfastInboxUnpruned, exp_alerts: []}
  - name: 'HoldfastOutboxBlind fires: for five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_up', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastOutboxBlind
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: "The outbox's numbers cannot be read"
              description: "What users see: nothing yet, but no alert about outbox rows can fire."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastOutboxBlind does not fire: of one answer that is missing'
    interval: 1m
    input_series:
      - {series: 'holdfast_outbox_up', values: '1 0 1x10'}
    alert_rule_test:
      - {eval_time: 7m, alertname: HoldfastOutboxBlind, exp_alerts: []}
  - name: 'HoldfastBrokerDown fires: for a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_broker_up', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastBrokerDown
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "The broker or its management API does not answer"
              description: "What users see: if the broker itself is down, nothing that an event should trigger happens. Changes are still saved."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/broker-unavailable.md#detection"
  - name: 'HoldfastBrokerDown does not fire: of one answer that is missing'
    interval: 1m
    input_series:
      - {series: 'holdfast_broker_up', values: '1 0 1x10'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastBrokerDown, exp_alerts: []}
  - name: 'HoldfastNodeAlarm fires: at once, by node and resource'
    interval: 1m
    input_series:
      - {series: 'holdfast_node_alarm{node="rabbit@a",resource="disk"}', values: '0 1x10'}
      - {series: 'holdfast_node_alarm{node="rabbit@a",resource="memory"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastNodeAlarm
        exp_alerts:
          - exp_labels: {node: 'rabbit@a', resource: 'disk', severity: 'critical'}
            exp_annotations:
              summary: "rabbit@a has a disk alarm: the broker blocks publishers"
              description: "What users see: nothing that an event should trigger happens, and no service reports an error."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastNodeAlarm does not fire: of nodes that are well'
    interval: 1m
    input_series:
      - {series: 'holdfast_node_alarm{node="rabbit@a",resource="disk"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: HoldfastNodeAlarm, exp_alerts: []}
  - name: 'HoldfastConnectionsBlocked fires: for five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_connections_blocked', values: '0 2x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastConnectionsBlocked
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: "The broker blocks 2 connections"
              description: "What users see: what these clients publish does not arrive."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'HoldfastConnectionsBlocked does not fire: of an alarm that ends by itself'
    interval: 1m
    input_series:
      - {series: 'holdfast_connections_blocked', values: '0 2x3 0x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastConnectionsBlocked, exp_alerts: []}
  - name: 'HoldfastFindings fires: of an error for five minutes'
    interval: 1m
    input_series:
      - {series: 'holdfast_findings{id="HF001",severity="error"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 6m
        alertname: HoldfastFindings
        exp_alerts:
          - exp_labels: {id: 'HF001', severity: 'warning'}
            exp_annotations:
              summary: "holdfast doctor finds HF001"
              description: "What users see: it depends on the finding. To read it: holdfast doctor --explain --only HF001"
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastFindings does not fire: of warnings and remarks'
    interval: 1m
    input_series:
      - {series: 'holdfast_findings{id="HF036",severity="info"}', values: '1x10'}
      - {series: 'holdfast_findings{id="HF023",severity="warning"}', values: '3x10'}
    alert_rule_test:
      - {eval_time: 6m, alertname: HoldfastFindings, exp_alerts: []}
  - name: 'HoldfastBlind fires: after five minutes without a complete check'
    interval: 1m
    input_series:
      - {series: 'holdfast_examined_timestamp_seconds', values: '0x10'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastBlind
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "holdfast serve has not completed a check of the broker for five minutes"
              description: "What users see: nothing yet, but no alert about queues can fire."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/broker-unavailable.md#detection"
  - name: 'HoldfastBlind does not fire: of checks once a minute'
    interval: 1m
    input_series:
      - {series: 'holdfast_examined_timestamp_seconds', values: '0+60x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastBlind, exp_alerts: []}
  - name: 'HoldfastUnwatched fires: when nobody tells of a broker'
    interval: 1m
    input_series:
      - {series: 'up{job="billing"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 6m
        alertname: HoldfastUnwatched
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "Prometheus scrapes no holdfast serve"
              description: "What users see: nothing yet, but no alert about queues can fire."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/broker-unavailable.md#detection"
  - name: 'HoldfastUnwatched does not fire: of a broker that is down, which somebody says'
    interval: 1m
    input_series:
      - {series: 'holdfast_broker_up', values: '0x10'}
    alert_rule_test:
      - {eval_time: 6m, alertname: HoldfastUnwatched, exp_alerts: []}
  - name: 'HoldfastTargetDown fires: of a process that told about its queues and is gone'
    interval: 1m
    input_series:
      - {series: 'up{job="billing",instance="a:9464"}', values: '1x5 0x10'}
      - {series: 'holdfast_attached{job="billing",instance="a:9464",queue="orders"}', values: '1x5 _x10'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HoldfastTargetDown
        exp_alerts:
          - exp_labels: {job: 'billing', instance: 'a:9464', severity: 'critical'}
            exp_annotations:
              summary: "billing at a:9464 does not answer. Within the last day it still reported on its queues, relay or broker"
              description: "What users see: perhaps nothing. Or everything that this process should do has stopped, and no other alert can tell."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastTargetDown does not fire: of a restart, and of targets that are not ours'
    interval: 1m
    input_series:
      - {series: 'up{job="billing",instance="a:9464"}', values: '1x5 0x2 1x10'}
      - {series: 'holdfast_attached{job="billing",instance="a:9464",queue="orders"}', values: '1x5 _x2 1x10'}
      - {series: 'up{job="node",instance="b:9100"}', values: '0x15'}
    alert_rule_test:
      - {eval_time: 12m, alertname: HoldfastTargetDown, exp_alerts: []}
  - name: 'HoldfastBacklogGrows fires: after three quarters of an hour'
    interval: 5m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders",role="source"}', values: '200+100x20'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '2x20'}
    alert_rule_test:
      - eval_time: 50m
        alertname: HoldfastBacklogGrows
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', severity: 'warning'}
            exp_annotations:
              summary: "orders receives messages faster than its consumers process them"
              description: "What users see: everything from this queue is late, and the delay grows."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastBacklogGrows does not fire: of a burst that is worked off, a delay queue, and one that nobody consumes'
    interval: 5m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders",role="source"}', values: '0 90000-9000x10 0x10'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '2x20'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="later",role="waiting"}', values: '200+100x20'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="later",role="waiting"}', values: '0x20'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="mail",role="source"}', values: '200+100x20'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="mail",role="source"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 50m, alertname: HoldfastBacklogGrows, exp_alerts: []}
  - name: 'RabbitMQDeletesMessages fires: with the cause'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_dead_lettered_rejected_total{queue_type="rabbit_classic_queue",dead_letter_strategy="disabled"}', values: '0+7x20'}
      - {series: 'rabbitmq_global_messages_dead_lettered_rejected_total{queue_type="rabbit_quorum_queue",dead_letter_strategy="disabled"}', values: '0+3x20'}
      - {series: 'rabbitmq_global_messages_dead_lettered_delivery_limit_total{queue_type="rabbit_quorum_queue",dead_letter_strategy="disabled"}', values: '5x20'}
    alert_rule_test:
      - eval_time: 16m
        alertname: RabbitMQDeletesMessages
        exp_alerts:
          - exp_labels: {cause: 'a consumer rejected them', severity: 'warning'}
            exp_annotations:
              summary: "RabbitMQ deleted 150 messages: a consumer rejected them"
              description: "What users see: what these messages asked for is never done. Their queues have no dead-letter exchange: give one to each queue that must not lose messages."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'RabbitMQDeletesMessages does not fire: of messages that are dead-lettered, or of a queue that keeps the latest'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_dead_lettered_rejected_total{dead_letter_strategy="at_most_once"}', values: '0+7x20'}
      - {series: 'rabbitmq_global_messages_dead_lettered_rejected_total{dead_letter_strategy="disabled"}', values: '7x20'}
      - {series: 'rabbitmq_global_messages_dead_lettered_maxlen_total{dead_letter_strategy="disabled"}', values: '0+9x20'}
    alert_rule_test:
      - {eval_time: 16m, alertname: RabbitMQDeletesMessages, exp_alerts: []}
  - name: 'RabbitMQDropsWaiting fires: for a quarter of an hour, with the cause'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_dead_lettered_maxlen_total{queue_type="rabbit_classic_queue",dead_letter_strategy="disabled"}', values: '0+2x40'}
      - {series: 'rabbitmq_global_messages_dead_lettered_expired_total{queue_type="rabbit_classic_queue",dead_letter_strategy="disabled"}', values: '5x40'}
    alert_rule_test:
      - eval_time: 35m
        alertname: RabbitMQDropsWaiting
        exp_alerts:
          - exp_labels: {cause: 'their queue was full', severity: 'info'}
            exp_annotations:
              summary: "RabbitMQ deleted 30 messages before a consumer got them: their queue was full"
              description: "What users see: nothing, if these queues keep only the newest messages on purpose. Otherwise something is never done. holdfast doctor names queues that are full or have no consumer."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'RabbitMQDropsWaiting does not fire: of delays, whose messages go on'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_dead_lettered_expired_total{dead_letter_strategy="at_most_once"}', values: '0+2x40'}
    alert_rule_test:
      - {eval_time: 35m, alertname: RabbitMQDropsWaiting, exp_alerts: []}
  - name: 'RabbitMQDropsUnroutable fires: for a quarter of an hour'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{protocol="amqp091"}', values: '0+2x40'}
    alert_rule_test:
      - eval_time: 35m
        alertname: RabbitMQDropsUnroutable
        exp_alerts:
          - exp_labels: {severity: 'info'}
            exp_annotations:
              summary: "30 published messages reached no queue"
              description: "What users see: nothing, if these are events without a subscriber. Otherwise something is never done. holdfast doctor names the publishers."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/binding-nothing-publishes.md#detection"
  - name: 'RabbitMQDropsUnroutable does not fire: of a few while a service is deployed'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{protocol="amqp091"}', values: '0 5 9x40'}
    alert_rule_test:
      - {eval_time: 20m, alertname: RabbitMQDropsUnroutable, exp_alerts: []}
  - name: 'RabbitMQBlocksPublishers fires: at once'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{instance="a"}', values: '0 1x10'}
      - {series: 'rabbitmq_alarms_memory_used_watermark{instance="a"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 2m
        alertname: RabbitMQBlocksPublishers
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: "RabbitMQ is short of memory or disk, and blocks all publishers"
              description: "What users see: nothing that an event should trigger happens, and no service reports an error."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'RabbitMQBlocksPublishers does not fire: of a node that has enough'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{instance="a"}', values: '0x10'}
      - {series: 'rabbitmq_alarms_memory_used_watermark{instance="a"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 2m, alertname: RabbitMQBlocksPublishers, exp_alerts: []}
  - name: 'RabbitMQDiskFills fires: a day ahead'
    interval: 5m
    input_series:
      - {series: 'rabbitmq_disk_space_available_bytes{instance="a"}', values: '50000000000-1000000000x48'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="a"}', values: '50000000x48'}
    alert_rule_test:
      - eval_time: 3h
        alertname: RabbitMQDiskFills
        exp_alerts:
          - exp_labels: {instance: 'a', severity: 'warning'}
            exp_annotations:
              summary: "The disk of a will be full within a day, and RabbitMQ then blocks all publishers"
              description: "What users see: nothing yet."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/confirm-never-arrives.md#detection"
  - name: 'RabbitMQDiskFills does not fire: of a disk that will last for weeks'
    interval: 5m
    input_series:
      - {series: 'rabbitmq_disk_space_available_bytes{instance="a"}', values: '50000000000-10000000x48'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="a"}', values: '50000000x48'}
    alert_rule_test:
      - {eval_time: 3h, alertname: RabbitMQDiskFills, exp_alerts: []}
  - name: 'RabbitMQConnectionChurn fires: for a quarter of an hour'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_connections_opened_total{instance="a"}', values: '0+1200x40'}
    alert_rule_test:
      - eval_time: 25m
        alertname: RabbitMQConnectionChurn
        exp_alerts:
          - exp_labels: {instance: 'a', severity: 'info'}
            exp_annotations:
              summary: "Clients open 20 connections a second to a"
              description: "What users see: nothing yet, but the broker is busy with logins. A client should keep its connection open."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'RabbitMQConnectionChurn does not fire: of clients that come back after a restart'
    interval: 1m
    input_series:
      - {series: 'rabbitmq_connections_opened_total{instance="a"}', values: '0 9000x40'}
    alert_rule_test:
      - {eval_time: 20m, alertname: RabbitMQConnectionChurn, exp_alerts: []}
  - name: 'HoldfastParkedOld fires: with each owner of its queue once'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_oldest_seconds{broker="main",queue="dlq"}', values: '90000x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="dlq",owner="shop",instance="a"}', values: '1x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="dlq",owner="shop",instance="b"}', values: '1x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="dlq",owner="billing",instance="a"}', values: '1x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="other",owner="mail",instance="a"}', values: '1x90'}
    alert_rule_test:
      - eval_time: 70m
        alertname: HoldfastParkedOld
        exp_alerts:
          - exp_labels: {broker: 'main', queue: 'dlq', owner: 'billing, shop', severity: 'warning'}
            exp_annotations:
              summary: "The oldest message in dlq has waited for a person for more than a day"
              description: "What users see: one thing or a few did not happen, some of them days ago. This is an old problem, not a new one."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastParkedMany fires: with each owner of its queue once'
    interval: 1m
    input_series:
      - {series: 'holdfast_store_waiting{broker="main",queue="dlq"}', values: '0+10x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="dlq",owner="shop",instance="a"}', values: '1x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="dlq",owner="shop",instance="b"}', values: '1x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="dlq",owner="billing",instance="a"}', values: '1x90'}
      - {series: 'holdfast_store_owned{broker="main",queue="other",owner="mail",instance="a"}', values: '1x90'}
    alert_rule_test:
      - eval_time: 70m
        alertname: HoldfastParkedMany
        exp_alerts:
          - exp_labels: {broker: 'main', queue: 'dlq', owner: 'billing, shop', severity: 'critical'}
            exp_annotations:
              summary: "dlq has 600 more parked or dead-lettered messages than an hour ago"
              description: "What users see: many things did not happen within the last hour."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastQueueUnconsumed fires: as soon as serve alarms, and through its restart'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="no_consumer"}', values: '1 1 stale'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastQueueUnconsumed
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', state: 'no_consumer', severity: 'critical'}
            exp_annotations:
              summary: "orders has messages and no consumer"
              description: "What users see: work from this queue has stopped, and no service reports an error."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastQueueUnconsumed does not fire: within a max wait, also after a restart of serve, nor if the broker counts no consumers'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders",role="source"}', values: '40x30'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '0x30'}
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="none"}', values: '0x16 stale _ _ 0x10'}
      - {series: 'holdfast_queue_messages{vhost="/",queue="events",role="source"}', values: '2x30'}
    alert_rule_test:
      - {eval_time: 20m, alertname: HoldfastQueueUnconsumed, exp_alerts: []}
  - name: 'HoldfastQueueQuiet fires: when serve finds a queue stuck'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="stuck"}', values: '1x5'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastQueueQuiet
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', state: 'stuck', severity: 'critical'}
            exp_annotations:
              summary: "orders has consumers and messages, but nothing moves"
              description: "What users see: work from this queue has stopped, although its service is connected and looks healthy."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastQueueQuiet does not fire: of long jobs within their max wait'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_ready{vhost="/",queue="orders",role="source"}', values: '5x30'}
      - {series: 'holdfast_queue_unacked{vhost="/",queue="orders",role="source"}', values: '1x30'}
      - {series: 'holdfast_queue_consumers{vhost="/",queue="orders",role="source"}', values: '1x30'}
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="none"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 20m, alertname: HoldfastQueueQuiet, exp_alerts: []}
  - name: 'HoldfastBacklogGrows fires: when a steady backlog is beyond its max wait'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_messages{vhost="/",queue="orders",role="source"}', values: '3000x5'}
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="falling_behind"}', values: '1x5'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastBacklogGrows
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', state: 'falling_behind', severity: 'warning'}
            exp_annotations:
              summary: "orders receives messages faster than its consumers process them"
              description: "What users see: everything from this queue is late, and the delay grows."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/consumer-crash.md#detection"
  - name: 'HoldfastQueueFailing fires: when serve says so'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="failing"}', values: '1x5'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastQueueFailing
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', state: 'failing', severity: 'critical'}
            exp_annotations:
              summary: "Most messages of orders fail"
              description: "What users see: work from this queue is late, or does not happen."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/failing-service.md#detection"
  - name: 'HoldfastQueueFailing does not fire: once it is over'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="failing"}', values: '1x5 stale'}
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="none"}', values: '_x6 0x20'}
    alert_rule_test:
      - {eval_time: 10m, alertname: HoldfastQueueFailing, exp_alerts: []}
  - name: 'HoldfastQueueAlarm fires: of new dead letters'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="dead_letters"}', values: '1x5'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastQueueAlarm
        exp_alerts:
          - exp_labels: {vhost: '/', queue: 'orders', role: 'source', state: 'dead_letters', severity: 'warning'}
            exp_annotations:
              summary: "orders gets new dead letters"
              description: "What users see: some work from this queue is late, or does not happen."
              runbook_url: "https://github.com/holdfast-mq/holdfast/blob/main/docs/runbooks/dead-letter-accumulation.md#detection"
  - name: 'HoldfastQueueAlarm does not fire: of a queue that is well'
    interval: 1m
    input_series:
      - {series: 'holdfast_queue_alarm{vhost="/",queue="orders",role="source",state="none"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 20m, alertname: HoldfastQueueAlarm, exp_alerts: []}
