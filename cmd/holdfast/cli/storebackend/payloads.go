package storebackend

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Payloads reads whole messages, with their headers and bodies.
type Payloads interface {
	// Scan visits the failed messages that the store has taken from the queue p, the oldest first. Unless only is nil,
	// it visits just those with these numbers, which must be ascending. A console leaves out their hidden values: see
	// [IsMasked].
	Scan(ctx context.Context, p *failures.Place, only []int64, visit func(number int64, m *broker.Stored) error) error

	// Original returns a message with its hidden values. For an edited copy that has failed, it returns the unedited
	// message. A console reveals hidden values only if why gives a reason, which it writes to the audit log.
	Original(ctx context.Context, number int64, why string) (*broker.Stored, error)

	// EditedBody returns the body that a plan will send: an edited message, or the reply to a request. masked is true
	// if a console has left hidden values out of it.
	EditedBody(ctx context.Context, p *failures.Plan) (body []byte, masked bool, err error)
}

// IsMasked reports whether a console has left hidden values out of a scanned message.
func IsMasked(m *broker.Stored) bool { return m.Native[cmdutil.MaskedByConsole] != "" }

type localPayloads struct {
	messages failures.Messages
	hiding   func() *cmdutil.Hiding
	formats  *formats.Formats
}

func (l localPayloads) Scan(ctx context.Context, p *failures.Place, only []int64, visit func(int64, *broker.Stored) error) error {
	if only == nil {
		return l.messages.Each(ctx, QueueFilter(p), visit)
	}
	for batch := range slices.Chunk(only, MaxNumbersInFilter) {
		if err := l.messages.Each(ctx, Join(QueueFilter(p), NumberFilter(batch...)), visit); err != nil {
			return err
		}
	}
	return nil
}

func (l localPayloads) Original(ctx context.Context, number int64, _ string) (*broker.Stored, error) {
	m, err := l.messages.Get(ctx, number)
	if err == nil && m.Original != 0 {
		m, err = l.messages.Get(ctx, m.Original)
	}
	return m.Stored, err
}

func (l localPayloads) EditedBody(_ context.Context, p *failures.Plan) ([]byte, bool, error) {
	m := &broker.Message{Body: p.Edit.Body, Headers: p.Edit.Headers, ContentType: p.Edit.ContentType, Formats: l.formats}
	for _, target := range p.Targets { // an edit is for one message, so there is at most one target
		m.Formats = l.formats.OfBroker(target.Broker)
		m.Origin.Queue = target.Queue
	}
	// ForBody prints its own note if it hides something, so the caller need not warn.
	return l.hiding().ForBody(&broker.Stored{Message: m}).Message.Body, false, nil
}

type remotePayloads struct{ api *consoleapi.Client }

func (r remotePayloads) Scan(ctx context.Context, p *failures.Place, only []int64, visit func(int64, *broker.Stored) error) error {
	// The route "drained" streams the messages that the store has taken from a queue, and then a line with End set.
	stream, err := r.api.Stream(ctx, "drained", params("broker", p.Broker, "queue", p.Queue))
	if err != nil {
		return explainNotFound(err)
	}
	defer func() { _ = stream.Close() }() // it was only read
	for lines := json.NewDecoder(stream); ; {
		var line envelope.Transfer
		if err := lines.Decode(&line); err != nil {
			return fmt.Errorf("the console's answer broke off: %w", err)
		}
		if line.End {
			return nil
		}
		if _, isWanted := slices.BinarySearch(only, line.Number); only != nil && !isWanted {
			continue
		}
		m, err := r.readTransfer(line)
		if err == nil {
			err = visit(line.Number, m)
		}
		if err != nil {
			return err
		}
	}
}

// readTransfer decodes a message that a console has sent, and flags it if hidden values are missing.
func (r remotePayloads) readTransfer(t envelope.Transfer) (*broker.Stored, error) {
	m, err := envelope.Read(t.Envelope, t.Body)
	if err != nil {
		return nil, fmt.Errorf("message %d: %w", t.Number, err)
	}
	m.Message.Formats = r.api.Formats.OfBroker(t.Broker)
	if m.Native == nil {
		m.Native = map[string]string{}
	}
	if len(t.Hidden) > 0 {
		m.Native[cmdutil.MaskedByConsole] = "true"
	}
	return m, nil
}

func (r remotePayloads) Original(ctx context.Context, number int64, why string) (*broker.Stored, error) {
	var t envelope.Transfer
	err := r.api.Post(ctx, fmt.Sprint("messages/", number, "/original"), params("why", why), &t)
	if errors.Is(err, failures.ErrInvalid) && why == "" { // the console has demanded a reason
		return nil, cmdutil.Usagef("message %d has hidden values. To reveal them, give --why with your reason for the audit log", number)
	}
	if err != nil {
		return nil, explainNotFound(err)
	}
	return r.readTransfer(t)
}

func (r remotePayloads) EditedBody(ctx context.Context, p *failures.Plan) ([]byte, bool, error) {
	var edit struct {
		Body   []byte
		Masked bool
	}
	err := r.api.Get(ctx, fmt.Sprint("plans/", p.ID, "/body"), nil, &edit)
	return edit.Body, edit.Masked, explainNotFound(err)
}

// explainNotFound adds a possible cause to "not found", which a console also answers to a user who lacks the role.
func explainNotFound(err error) error {
	if errors.Is(err, failures.ErrNotFound) {
		return fmt.Errorf("%w: you may lack the role operator for its queue", err)
	}
	return err
}
