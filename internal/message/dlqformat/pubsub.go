package dlqformat

import "cmp"

// PubSubDeadLetteredAt is the header in which the driver shows when Pub/Sub forwarded a dead letter.
const PubSubDeadLetteredAt = "x-pubsub-dead-lettered-at"

// pubSub is a dead-letter topic of Google Pub/Sub. Only export subscriptions record an error. The driver reads the origin,
// and removes these attributes from copies.
var pubSub = library{
	name: "Pub/Sub",
	read: func(l DeadLetter) (Record, bool) {
		const prefix = "CloudPubSubDeadLetterSource"
		h := table(l.Headers)
		return Record{
			Error: h.text(prefix + "DeliveryErrorMessage"), Attempts: h.count(prefix + "DeliveryCount"),
			FailedAt: cmp.Or(h.time(PubSubDeadLetteredAt), h.time(prefix+"TopicPublishTime")),
		}, h.has(prefix + "Subscription")
	},
}
