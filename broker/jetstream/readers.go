package jetstream

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
)

// clientKind says who reads a consumer. Only Holdfast's sessions also read the copies in the work stream.
type clientKind uint8

const (
	clientNone     clientKind = iota // nobody has read it yet
	clientExpected                   // nobody has read it yet, and Holdfast has declared it or keeps messages for it
	clientHoldfast                   // now, or when it last ran
	clientOther
	clientReplaced // another client has taken over from Holdfast
)

const (
	// backPollWindow is how long an idle session or drain can go without asking for returned copies, with a margin.
	backPollWindow = 3 * time.Second

	// backPollMemory is how long the result of listening for those requests is used.
	backPollMemory = 10 * time.Second
)

// clientSighting is the result of listening.
type clientSighting struct {
	kind clientKind
	at   time.Time
}

// recordedClient goes by the consumer for returned copies, which the first session marks as read. back is nil without one.
func (b *Broker) recordedClient(ctx context.Context, c *conn, info *jetstream.ConsumerInfo) (kind clientKind, back *jetstream.ConsumerInfo, err error) {
	s := sourceOf(info)
	consumable := checkVersion(c.nc.ConnectedServerVersion()) == nil && checkConsumable(s, info.Config) == nil
	back, err = c.consumerInfo(ctx, source{b.names.workStream(), s.backConsumer()})
	hadSession := wasReadBySession(back)
	switch {
	case hadSession && consumable:
		return clientHoldfast, back, nil
	case hadSession:
		return clientReplaced, back, nil
	case !consumable:
		return clientOther, back, nil
	case err != nil && !errors.Is(err, broker.ErrMissing):
		return clientNone, nil, err
	case info.Delivered.Consumer > 0 || info.NumWaiting > 0:
		return clientOther, back, nil
	case back != nil, info.Config.Description == declaredDescription:
		return clientExpected, back, nil
	}
	return clientNone, nil, nil
}

// wasReadBySession also knows the sessions of older releases, which leave the description as it is.
func wasReadBySession(back *jetstream.ConsumerInfo) bool {
	return back != nil && (back.Config.Description != unreadBackDescription || back.Delivered.Consumer > 0)
}

// currentClient also notices a service that has gone back to its own client, if that is waiting for messages.
func (b *Broker) currentClient(ctx context.Context, c *conn, info *jetstream.ConsumerInfo) (clientKind, *jetstream.ConsumerInfo, error) {
	s := sourceOf(info)
	kind, back, err := b.recordedClient(ctx, c, info)
	if kind != clientHoldfast || b.consumes(s) {
		return kind, back, err
	}
	b.mu.Lock()
	seen := b.clients[s]
	b.mu.Unlock()
	busy := info.NumWaiting == 0
	switch {
	case time.Since(seen.at) < backPollMemory, busy && seen.kind == clientReplaced && info.NumAckPending > 0:
		return seen.kind, back, nil
	case busy:
		return kind, back, nil
	}
	kind, err = c.listenForSession(ctx, s, sourceOf(back))
	if err == nil {
		b.mu.Lock()
		b.clients[s] = clientSighting{kind, time.Now()}
		b.mu.Unlock()
	}
	return kind, back, err
}

func (b *Broker) consumes(s source) bool {
	for _, session := range b.sessions.All() {
		if session.source.source == s {
			return true
		}
	}
	return false
}

// listenForSession waits for a pull of returned copies. Those do not wait at the server, so no count shows them.
// Where it cannot listen, it goes by the record.
func (c *conn) listenForSession(ctx context.Context, s, back source) (clientKind, error) {
	if c.params.domain != "" { // requests to the API do not leave their domain
		return clientHoldfast, nil
	}
	pulls := make(chan *nats.Msg, 1)
	sub, err := c.nc.ChanSubscribe(nextSubject(back), pulls)
	if err != nil {
		return clientHoldfast, classify("listen for Holdfast's consumers", err)
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := c.checkSubscribePermission(ctx, sub.Subject); errors.Is(err, broker.ErrPermission) {
		return clientHoldfast, nil
	}
	select {
	case <-pulls:
		return clientHoldfast, nil
	case <-ctx.Done():
		return clientHoldfast, ctx.Err()
	case <-time.After(backPollWindow):
	}
	info, err := c.consumerInfo(ctx, s)
	if err != nil || info.NumWaiting == 0 || len(pulls) > 0 { // a session may have stopped, or become busy
		return clientHoldfast, err
	}
	return clientReplaced, nil
}

// otherReaders is [broker.Depth].Fanout for copies that reach s by these subjects.
func (x *accountIndex) otherReaders(ctx context.Context, s source, filters []string) string {
	text := "copies go to stream " + s.stream + ", so every consumer of their subject gets them"
	others, err := x.otherConsumers(ctx, s, filters)
	switch {
	case err != nil:
		return text + ". Its consumers could not be listed"
	case others != "":
		return text + ", including " + others
	}
	return ""
}

// maxNamedConsumers is how many consumers a text lists.
const maxNamedConsumers = 20

// otherConsumers names the consumers beside s that read any of these subjects.
func (x *accountIndex) otherConsumers(ctx context.Context, s source, filters []string) (string, error) {
	all, err := x.consumersOf(ctx, s.stream)
	if err != nil {
		return "", err
	}
	var others []string
	for _, info := range all {
		overlaps := anySubjectsOverlap(filters, filtersOf(info.Config))
		if overlaps && info.Name != s.consumer && len(others) < maxNamedConsumers {
			others = append(others, fmt.Sprintf("%.100q", info.Name))
		}
	}
	return strings.Join(others, ", "), nil
}

// unreadCopies is [broker.Depth].Unread.
func (n names) unreadCopies(s source) string {
	return fmt.Sprintf("consumer %v now uses another client, which does not read its copies in stream %s. "+
		"Start a consumer of Holdfast, or replay with --to-queue %s, which reaches every consumer of the subject", s, n.workStream(), s.stream)
}
