package topology

// The names of the arguments that decide where messages go and how long they
// stay.
const (
	ArgDeadLetterExchange = "x-dead-letter-exchange"
	ArgDeadLetterKey      = "x-dead-letter-routing-key"
	ArgDeadLetterStrategy = "x-dead-letter-strategy"
	ArgOverflow           = "x-overflow"
	ArgMessageTTL         = "x-message-ttl"
	ArgExpires            = "x-expires"
	ArgMaxLength          = "x-max-length"
	ArgMaxLengthBytes     = "x-max-length-bytes"
	ArgDeliveryLimit      = "x-delivery-limit"
	ArgQueueType          = "x-queue-type"
	ArgAlternate          = "alternate-exchange"
)

// Holdfast's consumers describe themselves to operators in these consumer arguments. RabbitMQ only shows them.
const (
	ArgRelease = "x-holdfast-release" // the version of the service
	ArgHold    = "x-holdfast-hold"    // how long a held message waits each time, in milliseconds
	ArgOrdered = "x-holdfast-ordered" // true if its failed messages wait in the consumer, to keep the order of their keys
)

// Argument returns the value that is in force for an argument, and whether there is one. That includes policies, if
// q.Effective is set.
func (q *Queue) Argument(name string) (any, bool) {
	args := q.Effective
	if args == nil {
		args = q.Arguments
	}
	v, ok := args[name]
	return v, ok && v != nil
}

// Text returns a text argument in force; empty where there is none.
func (q *Queue) Text(name string) string {
	v, _ := q.Argument(name)
	s, _ := v.(string)
	return s
}

// Number returns a whole number in force, and whether there is one.
func (q *Queue) Number(name string) (int64, bool) {
	v, ok := q.Argument(name)
	if !ok {
		return 0, false
	}
	return asInteger(v)
}

func asInteger(v any) (int64, bool) {
	switch v := v.(type) {
	case float64:
		return int64(v), v == float64(int64(v))
	case int:
		return int64(v), true
	case int64:
		return v, true
	default:
		return 0, false
	}
}

// DeadLetter returns the dead-letter exchange in force, and whether there is one. An empty name with ok set means the
// default exchange.
func (q *Queue) DeadLetter() (exchange string, ok bool) {
	v, ok := q.Argument(ArgDeadLetterExchange)
	exchange, isText := v.(string)
	return exchange, ok && isText
}

// AtLeastOnce reports whether dead-lettering is confirmed, and whether the queue asks for
// that. A quorum queue silently falls back to at-most-once unless its overflow is
// reject-publish.
func (q *Queue) AtLeastOnce() (confirmed, asked bool) {
	asked = q.Type == "quorum" && q.Text(ArgDeadLetterStrategy) == "at-least-once"
	return asked && q.Text(ArgOverflow) == "reject-publish", asked
}

// RefusesWhenFull reports whether the queue refuses a new message at its length limit. Otherwise it gives up its oldest.
func (q *Queue) RefusesWhenFull() bool {
	overflow := q.Text(ArgOverflow)
	if overflow == "reject-publish-dlx" {
		return q.Type != "quorum" // quorum queues do not support it
	}
	return overflow == "reject-publish"
}

// declaredType returns the type from Type or x-queue-type, or "" if neither is set.
func (q *Queue) declaredType() string {
	if q.Type != "" {
		return q.Type
	}
	kind, _ := q.Arguments[ArgQueueType].(string)
	return kind
}
