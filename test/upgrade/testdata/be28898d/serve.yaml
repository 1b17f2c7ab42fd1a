store:
  url: {env: HOLDFAST_STORE}
brokers:
  default:
    url: {env: HOLDFAST_BROKER}
    namespace: holdfast
    shared_parked: false
    queues: [ORDERS/billing]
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
    - {name: deploy, secret: {env: DEPLOY_TOKEN}, role: operator}
sensitive_keys: [auth.*]
headers:
  error: [x-why]
  origin: [x-from]
  counter: [x-tries]
  remove: [x-failed-on]
receipt_queue: production
webhook:
  url: https://hooks.example.com/holdfast
  secret: {env: DEPLOY_TOKEN}
