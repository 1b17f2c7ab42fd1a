store:
  url: {env: HOLDFAST_STORE}
brokers:
  default:
    url: {env: HOLDFAST_BROKER}
    namespace: holdfast
    shared_parked: false
    schema_registry: http://127.0.0.1:1
    queues: [ORDERS/billing]
    max_wait: {"REPORTS/*": 26h, ORDERS/billing: 1m}
    ignore: ["TEST/*"]
    inboxes:
      - queue: ORDERS/billing
        consumer: billing
        store: {url: "sqlite:store.db"}
retention:
  closed_days: 30
  waiting_days: 36500
approval: true
lease: 20s
hide:
  headers: [x-customer]
  fields: [card, customer.email]
console:
  name: production
  public_url: https://ops.example.com/holdfast
  ask: the operations team
  tokens:
    - {name: deploy, secret: {env: DEPLOY_TOKEN}, role: operator, team: billing}
    - {name: consumers, secret: {env: REPORTER_TOKEN}, role: reporter, queues: [ORDERS/billing]}
  trace_url: "https://jaeger.example.com/trace/{trace_id}"
  proxy: {from: [127.0.0.1/32], user_header: X-User, groups_header: X-Groups}
  grants:
    - {users: [anna], role: admin, team: billing}
teams:
  billing:
    owns: broker:default queue:ORDERS/billing
    readers: [support]
    operators: [billing]
    admins: [billing-leads]
    max_size: 5GB
    retention: {closed_days: 60, waiting_days: 36500}
    webhook:
      url: https://pager.example.com/enqueue
      format: pagerduty
      routing_key: {env: DEPLOY_TOKEN}
sensitive_keys: [auth.*]
headers:
  error: [x-why]
  origin: [x-from]
  counter: [x-tries]
  remove: [x-failed-on]
  payload: [body.original]
receipt_queue: production
webhook:
  url: https://hooks.example.com/holdfast
  format: json
  secret: {env: DEPLOY_TOKEN}
