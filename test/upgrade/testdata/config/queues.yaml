broker: {namespace: holdfast, shared_parked: false}
queues:
  ORDERS/billing:
    exec: ./worker
    worker: true
    batch: 10
    batch_wait: 5ms
    pass_env: [DATABASE_URL]
    ladder: [1s, 1m]
    hold: 5m
    laps: 3
    crashes: 4
    tries: 2
    timeout: 30s
    exhausted: hold
    brake: 0.6
    brake_min: 10
    brake_window: 2m
    brake_probe: 2m
    prefetch: 50
    rate: 100
    health_url: http://127.0.0.1:1/health
    concurrency: 2
    order_by: header.tenant
    strict_order: true
    sensitive_keys: [auth.*]
    declare: true
    bind: [ORDERS=orders.>]
  ORDERS/mail:
    exec: ./worker
    backoff: [1s, 1m]
    declare: true
    bind: [ORDERS=orders.>]
store:
  url: {env: HOLDFAST_STORE}
  relay: true
  strict: [ORDERS]
  overtake: [MAIL]
  optional: [AUDIT]
  declare: true
  prune: billing
  prune_queues: [ORDERS/billing]
  prune_keep: 720h
