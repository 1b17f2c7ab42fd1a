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
