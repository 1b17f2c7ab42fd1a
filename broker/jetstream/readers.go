package jetstream

// A copy of a failed message, as for a replay, can reach a queue by two routes. A session also reads a private "back"
// consumer on Holdfast's work stream, so a copy there reaches that queue alone. Any other client gets only what is
// published to the queue's own stream. This file finds out which kind of client reads a queue.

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
	clientOther                      // a client that is not Holdfast
	clientReplaced                   // another client has taken over from Holdfast
)

const (
	// backPollWindow is how long listenForSession listens: longer than an idle session goes without a pull from the
	// back consumer.
	backPollWindow = 3 * time.Second

	// backPollMemory is how long the result of listenForSession is cached.
	backPollMemory = 10 * time.Second
)

// observedClient is a cached result of listenForSession.
type observedClient struct {
	kind clientKind
	at   time.Time
}

// recordedClient infers the client from the state of the consumer and of its back consumer, without waiting. back is
// nil if there is no back consumer.
func (b *Broker) recordedClient(ctx context.Context, c *conn, info *jetstream.ConsumerInfo) (kind clientKind, back *jetstream.ConsumerInfo, err error) {
	s := sourceOf(info)
	// Holdfast needs a recent server, and a pull consumer that acknowledges each message.
	consumable := checkVersion(c.nc.ConnectedServerVersion()) == nil && checkConsumable(s, info.Config) == nil
	back, err = c.consumerInfo(ctx, source{b.names.workStream(), s.backConsumer()})
	hadSession := wasReadBySession(back)
	switch {
	case hadSession && consumable:
		return clientHoldfast, back, nil
	case hadSession: // the consumer or the server has since changed so that Holdfast cannot read it
		return clientReplaced, back, nil
	case !consumable: // Holdfast could not read it
		return clientOther, back, nil
	case err != nil && !errors.Is(err, broker.ErrMissing): // only the cases below must know whether back exists
		return clientNone, nil, err
	case info.Delivered.Consumer > 0 || info.NumWaiting > 0: // somebody reads it, and no session ever has
		return clientOther, back, nil
	case back != nil, // a publisher of Holdfast has made it, to keep messages for the first session
		info.Config.Description == declaredDescription: // Holdfast has created the consumer itself
		return clientExpected, back, nil
	}
	return clientNone, nil, nil
}

// wasReadBySession reports whether a session has used the back consumer. A publisher may create that consumer first,
// with unreadBackDescription, which a session then replaces.
func wasReadBySession(back *jetstream.ConsumerInfo) bool {
	return back != nil && back.Config.Description != unreadBackDescription
}

// currentClient is recordedClient, but also notices that a service has dropped Holdfast for another client. The
// server's state does not show that, so this may listen for [backPollWindow]. It works only while that client waits for
// messages.
func (b *Broker) currentClient(ctx context.Context, c *conn, info *jetstream.ConsumerInfo) (clientKind, *jetstream.ConsumerInfo, error) {
	s := sourceOf(info)
	kind, back, err := b.recordedClient(ctx, c, info)
	if kind != clientHoldfast || b.consumes(s) { // only clientHoldfast can be outdated, and not while we read s ourselves
		return kind, back, err
	}
	b.mu.Lock()
	seen := b.clients[s] // the last result of listening; zero if there is none
	b.mu.Unlock()
	nobodyPulls := info.NumWaiting == 0 // the client is at work, or absent; either way, listening would show nothing
	isRecent := time.Since(seen.at) < backPollMemory
	otherClientStillWorks := nobodyPulls && seen.kind == clientReplaced && info.NumAckPending > 0
	switch {
	case isRecent, otherClientStillWorks:
		return seen.kind, back, nil
	case nobodyPulls:
		return kind, back, nil
	}
	kind, err = c.listenForSession(ctx, s, sourceOf(back))
	if err == nil {
		b.mu.Lock()
		b.clients[s] = observedClient{kind, time.Now()}
		b.mu.Unlock()
	}
	return kind, back, err
}

// consumes reports whether a session of this Broker reads s.
func (b *Broker) consumes(s source) bool {
	for _, session := range b.sessions.All() {
		if session.source.source == s {
			return true
		}
	}
	return false
}

// listenForSession finds out whether Holdfast is the client that waits on s, by listening for its pulls from the back
// consumer. Those pulls do not wait at the server, so NumWaiting does not show them. If it cannot listen, it assumes
// that Holdfast is still the client.
func (c *conn) listenForSession(ctx context.Context, s, back source) (clientKind, error) {
	if c.params.domain != "" { // pulls do not leave their JetStream domain, which may not be this connection's
		return clientHoldfast, nil
	}
	pulls := make(chan *nats.Msg, 1)
	sub, err := c.nc.ChanSubscribe(nextSubject(back), pulls) // a pull is a message on this subject, which others can overhear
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
	// The silence proves another client only if one still waits on s: a session may have stopped, or become busy. And a
	// pull may have come during this lookup.
	info, err := c.consumerInfo(ctx, s)
	if err != nil || info.NumWaiting == 0 || len(pulls) > 0 {
		return clientHoldfast, err
	}
	return clientReplaced, nil
}

// otherReaders returns a warning for people about the other consumers that would get a copy which is published to the
// stream of s. filters are the subjects that s reads. It returns "" if there are none.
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

// unreadCopies returns a text for people that says that the client of s no longer reads the work stream, and what to
// do.
func (n names) unreadCopies(s source) string {
	return fmt.Sprintf("consumer %v now uses another client, which does not read its copies in stream %s. "+
		"Start a consumer of Holdfast, or replay with --to-queue %s, which reaches every consumer of the subject", s, n.workStream(), s.stream)
}
