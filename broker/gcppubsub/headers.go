package gcppubsub

// This file converts Pub/Sub's messages to [broker.Message], and handles the attributes of copies. The driver publishes
// a copy of a failed message to its own topics, to retry or park it. "Ours" means that a message came from such a
// topic. Only then are its failure headers (the [broker.Capture]) trusted: any producer can forge them elsewhere.

import (
	"cmp"
	"strings"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Pub/Sub has no message properties, such as a content type. Attributes of these names carry those fields of a
// [broker.Message].
const (
	attrMessageID       = "Message-Id"
	attrCorrelationID   = "Correlation-Id"
	attrReplyTo         = "Reply-To"
	attrContentType     = "Content-Type"
	attrContentEncoding = "Content-Encoding"
	attrType            = "Type"
	attrAppID           = "App-Id"
	attrTimestamp       = "Timestamp"
)

// attrRoutingKey carries a message's routing key, so that subscriptions can filter by it. It is left out if the key is
// sent as Pub/Sub's ordering key, or is the same as the message's Type.
const attrRoutingKey = "Routing-Key"

// The attributes that the driver adds to copies. They are hidden from everyone who reads a message.
const (
	ownPrefix = "holdfast-"
	attrTopic = ownPrefix + "topic" // with attrKey: where a copy without failure headers was first published
	attrKey   = ownPrefix + "key"
	attrWait  = ownPrefix + "wait" // how long a copy waits after its publication, in milliseconds
)

// HeaderMessageID has the id that Pub/Sub gave a message when it was first published. Copies keep it. It is also the
// message's ID, unless the producer has set the attribute Message-Id.
const HeaderMessageID = "x-pubsub-message-id"

// Attributes that Pub/Sub and its clients add.
const (
	clientPrefix        = "googclient_"
	attrDeliveryAttempt = clientPrefix + "deliveryattempt"
	deadLetterPrefix    = "CloudPubSubDeadLetterSource"     // begins attributes that Pub/Sub adds to a dead letter
	deadLetterFrom      = deadLetterPrefix + "Subscription" // the subscription in which it failed
	attrDeadLetteredAt  = dlqformat.PubSubDeadLetteredAt

	// escapedClientPrefix replaces clientPrefix in our own topics, since Pub/Sub reserves names that begin with "goog". It
	// is as long, so that a copy still fits.
	escapedClientPrefix = ownPrefix + "g_"
)

// properties is the set of the attributes that become fields of a [broker.Message], instead of headers.
var properties = map[string]bool{
	attrMessageID: true, attrCorrelationID: true, attrReplyTo: true, attrContentType: true,
	attrContentEncoding: true, attrType: true, attrAppID: true, attrTimestamp: true,
}

// isTransient reports whether an attribute describes one delivery or one copy only: the count of deliveries, Pub/Sub's
// record of dead-lettering, or one of the driver's own. A new copy drops it, because an old value would be taken for a
// new one.
func isTransient(name string) bool {
	return name == attrDeliveryAttempt || isDeadLetterRecord(name) || strings.HasPrefix(name, ownPrefix)
}

// isDeadLetterRecord reports whether an attribute records that Pub/Sub has dead-lettered the message.
func isDeadLetterRecord(name string) bool {
	return strings.HasPrefix(name, deadLetterPrefix) || name == attrDeadLetteredAt
}

// renamePrefix renames, in place, the attributes that begin with from.
func renamePrefix(a map[string]string, from, to string) {
	for name, v := range a {
		if rest, has := strings.CutPrefix(name, from); has {
			delete(a, name)
			a[to+rest] = v
		}
	}
}

// restoreAttributes undoes what the driver did to fit a copy's attributes (folding some into JSON, and escaping
// clientPrefix), and sets [HeaderMessageID]. It may change msg.
//
// Only a copy or a replay keeps an id that is in that header already. Any other message gets its own, because a service
// may forward the headers of one message on many new ones, which would then share an id.
func restoreAttributes(msg *pubsubpb.PubsubMessage, ours bool) *pubsubpb.PubsubMessage {
	if ours {
		msg = unfoldAttributes(msg)
		renamePrefix(msg.GetAttributes(), escapedClientPrefix, clientPrefix)
	}
	if msg.Attributes == nil {
		msg.Attributes = map[string]string{}
	}
	keepsID := ours || msg.Attributes[broker.HeaderReplayID] != "" || msg.Attributes[attrParkedAt] != ""
	if msg.Attributes[HeaderMessageID] == "" || !keepsID {
		msg.Attributes[HeaderMessageID] = msg.GetMessageId()
	}
	return msg
}

// decodeMessage converts a stored message to a [broker.Message].
func decodeMessage(msg *pubsubpb.PubsubMessage) broker.Message {
	attrs := msg.GetAttributes()
	m := broker.Message{
		Body: msg.GetData(), ID: cmp.Or(attrs[attrMessageID], attrs[HeaderMessageID]), CorrelationID: attrs[attrCorrelationID], ReplyTo: attrs[attrReplyTo],
		ContentType: attrs[attrContentType], ContentEncoding: attrs[attrContentEncoding], Type: attrs[attrType], AppID: attrs[attrAppID], Attempt: 1,
	}
	if at, err := time.Parse(time.RFC3339Nano, attrs[attrTimestamp]); err == nil {
		m.Timestamp = at
	}
	for name, v := range attrs {
		// A timestamp in a format of the producer's own stays a header, so that it is not lost.
		unparsedTime := name == attrTimestamp && m.Timestamp.IsZero()
		isProperty := properties[name] && !unparsedTime
		if isProperty || strings.HasPrefix(name, ownPrefix) {
			continue
		}
		if m.Headers == nil {
			m.Headers = make(map[string]any, len(attrs))
		}
		m.Headers[name] = v
	}
	return m
}

// origin is where the message was first published. Our own copies record it: in their failure headers c, or else in
// attrTopic and attrKey. For any other message it is topic and queue, where the message was found, because anybody can
// write the attributes.
func origin(msg *pubsubpb.PubsubMessage, c *broker.Capture, ours bool, topic, queue string) broker.Origin {
	if c != nil && ours {
		return c.Origin
	}
	attrs := msg.GetAttributes()
	if from, recorded := attrs[attrTopic]; recorded && ours {
		return broker.Origin{Exchange: from, Key: attrs[attrKey], Queue: queue}
	}
	return broker.Origin{Exchange: topic, Key: msg.GetOrderingKey(), Queue: queue}
}

// copyHeaders copies the attributes that want selects, except those that describe a single delivery.
func copyHeaders(a map[string]string, want func(name string) bool) map[string]string {
	out := make(map[string]string, len(a)+maxChunks) // with room for the attributes that new failure headers take
	for name, v := range a {
		if !isTransient(name) && want(name) {
			out[name] = v
		}
	}
	return out
}

// Filters for copyHeaders:
//   - exceptCapture drops Holdfast's failure headers, for a copy that gets new ones. It also drops the attributes into
//     which the driver has packed those or other headers as JSON.
//   - allHeaders drops nothing.
//   - exceptFailureHeaders drops the failure headers of Holdfast and of other libraries.
func exceptCapture(name string) bool { return !broker.CaptureField(name) && !isPacked(name) }
func allHeaders(string) bool         { return true }
func exceptFailureHeaders(m *broker.Message) func(name string) bool {
	return func(name string) bool { return !broker.FailureFieldOf(m, name) }
}

// copyOf is a message to publish: body and ordering key of p, and attributes.
func copyOf(p *pubsubpb.PubsubMessage, attributes map[string]string) *pubsubpb.PubsubMessage {
	return &pubsubpb.PubsubMessage{Data: p.GetData(), OrderingKey: p.GetOrderingKey(), Attributes: attributes}
}

// setOriginHeaders records the origin of a copy that has no failure headers.
func setOriginHeaders(a map[string]string, topic, key string) { a[attrTopic], a[attrKey] = topic, key }
