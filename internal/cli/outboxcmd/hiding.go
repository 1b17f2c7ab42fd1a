package outboxcmd

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/typed"
	"github.com/holdfast-mq/holdfast/store"
)

// viewOf returns the view for a command's output. With --body or in JSON, that is the whole message.
func viewOf(r *cmdutil.Runtime, onlyBody bool) func(*broker.Stored) *broker.Stored {
	if onlyBody || r.JSON() {
		return r.Hiding().ForJSON
	}
	return r.Hiding().Stored
}

// shownAside returns a without its hidden values.
func shownAside(r *cmdutil.Runtime, a store.Aside, onlyBody bool) store.Aside {
	headers, _ := typed.Unmarshal(a.Headers) // damaged ones are not shown
	m := &broker.Stored{Queue: a.Queue, Message: &broker.Message{
		Body: a.Payload, Headers: headers, ContentType: a.ContentType, Type: a.Type,
		Origin: broker.Origin{Exchange: a.Exchange, Key: a.Key, Queue: a.Queue},
	}}
	a.Note = r.Hiding().Text(m, a.Note)
	if shown := viewOf(r, onlyBody)(m); shown != m {
		a.Payload = shown.Message.Body
		a.Headers = typed.Marshal(shown.Message.Headers)
	}
	return a
}

// shownRow returns w without what is hidden under any of its keys.
func shownRow(r *cmdutil.Runtime, w store.Row, onlyBody bool) store.Row {
	m := &broker.Stored{Message: &broker.Message{Body: w.Payload, Headers: map[string]any{}, ContentType: w.ContentType, Type: w.Type}}
	for name, value := range w.Headers {
		m.Message.Headers[name] = value
	}
	for _, key := range append([]string{""}, w.Keys...) {
		routed := *m.Message
		routed.Origin = broker.Origin{Exchange: w.Destination, Key: key, Queue: cmp.Or(w.Destination, key)}
		m = viewOf(r, onlyBody)(&broker.Stored{Message: &routed})
	}
	w.Payload = m.Message.Body
	w.Headers = maps.Clone(w.Headers)
	for name := range w.Headers {
		w.Headers[name] = fmt.Sprint(m.Message.Headers[name])
	}
	return w
}
