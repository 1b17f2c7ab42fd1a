package outboxcmd

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/store"
)

// A command must not print credentials, nor the fields and headers that the configuration hides. The rules for that
// work on a broker's message, so this file turns a database row into one, masks it, and copies the result back.

// withoutBodyFlag is the onlyBody argument of a list, which has no --body.
const withoutBodyFlag = false

// maskFunc returns the function that masks a message for the command's output. Scripts need whole messages, so with
// --body or in JSON it leaves credentials in, and masks only secret messages and what HOLDFAST_CONFIG hides.
func maskFunc(r *cmdutil.Runtime, onlyBody bool) func(*broker.Stored) *broker.Stored {
	if onlyBody || r.JSON() {
		return r.Hiding().ForJSON
	}
	return r.Hiding().Stored
}

// maskedAside returns a set-aside message without its hidden values.
func maskedAside(r *cmdutil.Runtime, a store.Aside, onlyBody bool) store.Aside {
	headers, _ := typed.Unmarshal(a.Headers) // headers that cannot be decoded count as none
	m := &broker.Stored{Queue: a.Queue, Message: &broker.Message{
		Body: a.Payload, Headers: headers, ContentType: a.ContentType, Type: a.Type, Formats: r.Formats,
		Origin: broker.Origin{Exchange: a.Exchange, Key: a.Key, Queue: a.Queue},
	}}
	a.Note = r.Hiding().Text(m, a.Note)
	if masked := maskFunc(r, onlyBody)(m); masked != m { // the same pointer means that nothing is hidden
		a.Payload = masked.Message.Body
		a.Headers = typed.Marshal(masked.Message.Headers)
	}
	return a
}

// maskedRow returns a row of the outbox without its hidden values. A rule may depend on the routing key, and a row can
// have several, so it is masked once for each, and once without a key.
func maskedRow(r *cmdutil.Runtime, row store.Row, onlyBody bool) store.Row {
	m := &broker.Stored{Message: &broker.Message{
		Body: row.Payload, Headers: map[string]any{}, ContentType: row.ContentType, Type: row.Type, Formats: r.Formats,
	}}
	for name, value := range row.Headers {
		m.Message.Headers[name] = value
	}
	for _, key := range append([]string{""}, row.Keys...) {
		routed := *m.Message
		routed.Origin = broker.Origin{Exchange: row.Destination, Key: key, Queue: cmp.Or(row.Destination, key)}
		m = maskFunc(r, onlyBody)(&broker.Stored{Message: &routed})
	}
	row.Payload = m.Message.Body
	row.Headers = maps.Clone(row.Headers)
	for name := range row.Headers {
		row.Headers[name] = fmt.Sprint(m.Message.Headers[name])
	}
	return row
}
