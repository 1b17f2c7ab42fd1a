package jetstream

// The server ends a pull request that it cannot fill with a status message. This section reads those, and decides
// whether the session goes on.
//
// The session's Probe looks the application's consumer up, and fails if that is gone or no longer usable.

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// The statuses by which a server ends a pull.
const (
	statusIdle         = "100" // a heartbeat: the pull continues
	statusBadRequest   = "400"
	statusNoMessages   = "404" // no messages for a no-wait pull
	statusTimeout      = "408"
	statusConflict     = "409" // the description says what happened to the consumer
	statusNoResponders = "503" // there is no such consumer, or no JetStream
)

// pullBackoff is the pause after a pull that ended in a way that may repeat.
const pullBackoff = 100 * time.Millisecond

// pullStatus describes a pull request that ended before its batch was full.
type pullStatus struct {
	number      uint64 // of the request
	undelivered int    // messages not delivered
	status      string
	description string
}

// headerPendingMessages is how many messages a request did not deliver. A refused request lacks this header and delivered none.
const headerPendingMessages = "Nats-Pending-Messages"

// parsePullStatus reads the end of a request. It arrives under the request's reply subject, whose last token is
// NUMBER-SIZE: "7-20" is the seventh request, for 20 messages. ok is false for any other token, such as that of a
// keep-alive.
func parsePullStatus(m *nats.Msg) (ended pullStatus, ok bool) {
	number, size, _ := strings.Cut(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:], "-")
	ended = pullStatus{status: firstValue(m.Header, "Status"), description: firstValue(m.Header, "Description")}
	var err error
	if ended.number, err = strconv.ParseUint(number, 10, 64); err != nil {
		return ended, false
	}
	if ended.undelivered, err = strconv.Atoi(firstValue(m.Header, headerPendingMessages)); err != nil {
		ended.undelivered, err = strconv.Atoi(size)
	}
	return ended, err == nil
}

// checkNotHeadersOnly looks up the consumer again after m has arrived with Nats-Msg-Size and no body. The consumer's
// owner may have set HeadersOnly, and the copy by which Holdfast retries or keeps a failed message would then lose the
// body. If the lookup fails or shows HeadersOnly, it ends the session, naks m, and returns false.
//
// A producer can send that header too, and a lookup for each such message would hold up the rest. So one check covers
// all messages that already wait in the subscription. It notes their number in p.bodiesChecked, which onMessage counts
// down.
func (p *puller) checkNotHeadersOnly(from feed, m *nats.Msg) bool {
	waiting, _, err := p.subs[from].Pending()
	if err == nil {
		p.bodiesChecked[from] = waiting
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.session.conn.callTimeout)
	defer cancel()
	if err = p.session.Probe(ctx); err != nil {
		p.bodiesChecked[from] = 0
		p.session.end(err)
		_ = p.session.conn.nc.Publish(m.Reply, ackNak) // on failure, the ack wait releases it
	}
	return err == nil
}

// handleStatus records that the server has ended a request. A pull may consist of several requests, numbered from
// p.firstRequest to p.lastRequest, and is over when none of them will bring more.
func (p *puller) handleStatus(from feed, ended pullStatus) (pullIsOver bool, err error) {
	if ended.number < p.firstRequest || ended.status == statusIdle { // it belongs to an earlier pull, or ends nothing
		return false, nil
	}
	if err := p.statusError(from, ended); err != nil {
		return true, err
	}
	// Requests time out in order, so the end of the latest one ends the pull. A conflict is different: the server may
	// refuse the latest request at once, as for MaxWaiting, while the earlier ones still wait.
	if ended.number == p.lastRequest && ended.status != statusConflict {
		return true, nil
	}
	p.session.cancelRequested(ended.undelivered) // if no other message is expected now, this ends the pull too
	return false, nil
}

// statusError returns an error if the session cannot continue after a status. After a temporary fault, it pauses
// briefly. [broker.ErrDetached] makes Holdfast open a new session.
func (p *puller) statusError(from feed, ended pullStatus) error {
	description := strings.ToLower(ended.description)
	switch {
	case ended.status == statusNoMessages, ended.status == statusTimeout:
		return nil
	case strings.Contains(description, "batch completed"), strings.Contains(description, "exceeds maxbytes"):
		// These are the normal ends of a request with max_bytes: it has all its messages, or the next one does not fit.
		return nil
	case ended.status == statusBadRequest:
		return fmt.Errorf("jetstream: pull: %w: %s", broker.ErrConfig, ended.description)
	case ended.status == statusConflict && strings.Contains(description, "deleted"):
		return fmt.Errorf("jetstream: consumer %v was deleted: %w", p.session.source.source, broker.ErrDetached)
	case ended.status == statusConflict && strings.Contains(description, "shutdown"):
		return fmt.Errorf("jetstream: consumer %v: %w: %w", p.session.source.source, errServerShutdown, broker.ErrDetached)
	case ended.status == statusConflict && isPermanentConflict(description): // a new session reads the settings again
		return fmt.Errorf("jetstream: consumer %v: %s: %w", p.session.source.source, ended.description, broker.ErrDetached)
	case ended.status == statusNoResponders:
		return p.diagnoseNoResponse(from)
	}
	// A leader change or too many requests from other clients: both are temporary.
	p.backOff()
	return nil
}

// errServerShutdown is why a session ends when the server is shutting down, and may forget anything sent from now on.
var errServerShutdown = errors.New("the server shuts down")

// isPermanentConflict reports whether a conflict will not pass while the session lives. The consumer's owner has made
// it a push consumer, or has set a limit that the requests exceed (MaxRequestBatch, MaxRequestExpires or
// MaxRequestMaxBytes).
func isPermanentConflict(description string) bool {
	return strings.Contains(description, "push based") || strings.Contains(description, "exceeded maxrequest")
}

// diagnoseNoResponse finds out why nobody answers a pull. If the consumers are fine, it pauses briefly and returns nil.
func (p *puller) diagnoseNoResponse(from feed) error {
	timeout := leaderElectionTimeout // a consumer without a leader does not answer either, so allow for an election
	if from == feedBack {
		timeout = resendInterval // a shorter time, because the source's messages wait meanwhile
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(p.session.conn.callTimeout, timeout))
	defer cancel()
	err := p.session.Probe(ctx)
	if err == nil && from == feedBack { // look that consumer up too
		_, err = p.session.conn.consumerInfo(ctx, source{p.session.names().workStream(), p.session.source.backConsumer()})
	}
	switch {
	case errors.Is(err, broker.ErrMissing), errors.Is(err, broker.ErrDetached): // a consumer is gone, or was made again
		return fmt.Errorf("%w: %w", broker.ErrDetached, err)
	case err != nil:
		return err
	}
	p.backOff()
	return nil
}

func (p *puller) backOff() {
	select {
	case <-time.After(pullBackoff):
	case <-p.stop:
	}
}
