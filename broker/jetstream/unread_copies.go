package jetstream

// A service that has gone back to another client leaves its copies in the work stream, and nobody reads them.

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// unreadCopyFinder finds such copies. It counts the due ones once, for all sources.
type unreadCopyFinder struct {
	broker *Broker
	conn   *conn
	work   jetstream.Stream  // nil where Holdfast has never run
	due    map[string]uint64 // how many copies are due, by subject
	err    error             // from reading the work stream
}

func (b *Broker) newUnreadCopyFinder(ctx context.Context, c *conn) *unreadCopyFinder {
	f := &unreadCopyFinder{broker: b, conn: c}
	work, err := c.stream(ctx, b.names.workStream())
	switch {
	case errors.Is(err, broker.ErrMissing):
	case err != nil:
		f.err = err
	default:
		f.work = work
		f.due, f.err = c.subjectCounts(ctx, work, b.names.backSubject(source{"*", "*"}))
	}
	return f
}

// describe says how to rescue the copies of a consumer. It is empty if there are none, or if Holdfast reads them.
func (f *unreadCopyFinder) describe(ctx context.Context, info *jetstream.ConsumerInfo) (string, error) {
	if f.work == nil || f.err != nil {
		return "", f.err
	}
	s := sourceOf(info)
	findClient := f.broker.recordedClient
	if f.due[f.broker.names.backSubject(s)] > 0 { // due copies may be unread, so it is worth listening for Holdfast's pulls
		findClient = f.broker.currentClient
	}
	client, _, err := findClient(ctx, f.conn, info)
	if err != nil || client == clientHoldfast {
		return "", err
	}
	counts, err := f.count(ctx, s)
	if err != nil || len(counts) == 0 {
		return "", err
	}
	if client == clientExpected && counts[kindRetry]+counts[kindHold] == 0 { // these were published for Holdfast's first start, and have not failed
		return "", nil
	}
	total := 0
	var commands []string
	// Retries and holds become due by themselves, so the due queue comes last, and is named even if it is empty now.
	for _, kind := range []queueKind{kindRetry, kindHold, kindDue} {
		total += counts[kind]
		if total > 0 && (counts[kind] > 0 || kind == kindDue) {
			from := s.String() + kindSuffixes[kind]
			commands = append(commands, fmt.Sprintf("holdfast replay %s --from %s --to origin", textfmt.ShellWord(s.String()), textfmt.ShellWord(from)))
		}
	}
	return fmt.Sprintf("no consumer of Holdfast reads it, so %s in stream %s will not be tried again. Start one, or send them to every consumer of their subject: %s",
		textfmt.Count(total, "message"), f.broker.names.workStream(), strings.Join(commands, "; ")), nil
}

// count returns how many copies of s wait, by kind. It leaves out the kinds that have none.
func (f *unreadCopyFinder) count(ctx context.Context, s source) (map[queueKind]int, error) {
	n := f.broker.names
	waiting, err := f.conn.subjectCounts(ctx, f.work, n.wait(s, "*", "*"))
	counts := map[queueKind]int{}
	for subject, messages := range waiting {
		if ref, ok := parseQueueRef(n.failureQueueOf(subject)); ok && ref.scheduled() && !isPartSubject(subject) {
			counts[ref.kind] += int(messages)
		}
	}
	if due := f.due[n.backSubject(s)]; due > 0 {
		counts[kindDue] = int(due)
	}
	return counts, err
}
