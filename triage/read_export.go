package triage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// errMasked refuses a line in which the web console or a command has masked values, such as personal data.
var errMasked = errors.New("a console has left hidden values out of this message, so it is not the one that failed")

// ReadExport calls visit for each message that [Export] has written. It stops at an error of visit, at a line that is
// not a whole message, and at a message that a console has exported without its hidden values.
func ReadExport(r io.Reader, visit func(*broker.Stored) error) error {
	lines := newExportLines(r)
	for number := 1; ; number++ {
		line, readErr := lines.next()
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			return readErr
		}
		m, err := readExported(line)
		if err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
		if m != nil {
			err = visit(m)
		}
		if err != nil || readErr != nil { // here, readErr can only be the end of the file
			return err
		}
	}
}

// readExported returns the message of a line. It returns nil for an empty line, and for the summary with which the
// console's export may end.
func readExported(line []byte) (*broker.Stored, error) {
	var head struct {
		Type string `json:"type"`
	}
	_ = json.Unmarshal(line, &head) // readEntry reports invalid JSON
	if len(bytes.TrimSpace(line)) == 0 || head.Type == "summary" {
		return nil, nil
	}
	e, m, err := readEntry(line, "", nil)
	if err != nil {
		return nil, err
	}
	stored := storedOf(e, m)
	stored.Position = e.Position - 1
	return stored, nil
}

// AsReplayed returns m as a handler would get it after a replay: in its first attempt, and without the wrapper and
// the counters of a library that gave up on it. It has no replay id, and shares its body with m.
func AsReplayed(m *broker.Stored) *broker.Message {
	from := Origin(m)
	fresh := freshCopy(m, broker.Action{Target: broker.Target{Queue: from.Queue, Key: from.Key}})
	delete(fresh.Headers, dlqformat.KafkaHomeHeader) // it is meant for the Kafka driver, and no handler sees it
	fresh.Origin = from
	fresh.Wire = m.Message.Wire
	fresh.OrderingKey = orderingkey.Of(fresh)
	fresh.Attempt = 1
	fresh.Try = 1            // the first call of the handler within that attempt
	fresh.Lap = 0            // it has not waited in a hold queue
	fresh.Redelivered = true // a replayed copy counts as delivered before
	return fresh
}
