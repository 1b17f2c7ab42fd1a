package jetstream

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// A session pulls from two consumers in turn: the application's own (feedSource), and Holdfast's "back" consumer
// (feedBack). Each requested or unsettled message takes one slot of the session's prefetch.

const (
	// pullWait is how long a pull request waits at the server. A longer wait saves requests while the source is idle.
	// But Pause and the back consumer's turn both have to wait for the request to end.
	pullWait = 500 * time.Millisecond

	// backPollInterval is how often the session pulls from the back consumer. More often would gain little, because the
	// server makes waiting copies due in steps of 250 ms.
	backPollInterval = 250 * time.Millisecond

	// offlineRetryInterval replaces backPollInterval while the work stream does not answer.
	offlineRetryInterval = 5 * time.Second

	// pullLinger is how long a few free prefetch slots wait for more of them: a request for each message would cost more than
	// the message.
	pullLinger = 2 * time.Millisecond
)

// puller requests messages from one consumer at a time. Requested and unsettled messages together never exceed the
// prefetch, over both consumers. The iterators of nats.go would not do: they refill by what was read and not by what
// was settled, and cannot share a bound.
//
// A pull is one turn of one consumer. It consists of one or more requests, which are numbered.
type puller struct {
	session       *session
	subs          [feedCount]*nats.Subscription
	open          sync.WaitGroup  // counts the subscriptions that are not closed yet
	prefix        string          // begins the reply subjects of all requests
	holdPrefix    string          // begins the subjects under which this source's held copies wait
	bodiesChecked [feedCount]int  // how many of the next messages need no check for a missing body: see onMessage
	backOffline   bool            // the work stream did not answer
	lastBackPoll  time.Time       // when the back consumer was last asked; zero means at once
	firstRequest  uint64          // the number of the current pull's first request; a pull may send several
	lastRequest   uint64          // the number of the latest request
	statuses      chan pullStatus // the server's reports that it has ended a request, from onMessage to await
	stop          chan struct{}
}

// pullRequest holds the parameters of one pull.
type pullRequest struct {
	batch    int
	maxBytes int // 0: any
	expires  time.Duration
	noWait   bool
}

func newPuller(s *session) (*puller, error) {
	p := &puller{
		session: s, prefix: s.conn.nc.NewInbox() + ".", holdPrefix: s.names().wait(s.source.source, waitHold, ""),
		statuses: make(chan pullStatus, 16), // the size is not critical: if it is full, forwardStatus waits
		stop:     make(chan struct{}),
	}
	for from := range feedCount {
		sub, err := s.conn.nc.Subscribe(p.inbox(from, "*"), func(m *nats.Msg) { p.onMessage(from, m) })
		if err != nil {
			return nil, err
		}
		if err := sub.SetPendingLimits(-1, -1); err != nil { // no limits: the prefetch bounds what arrives
			return nil, err
		}
		p.open.Add(1)
		sub.SetClosedHandler(func(string) { p.open.Done() })
		p.subs[from] = sub
	}
	return p, nil
}

// inbox returns the reply subject of a pull request. A delivery arrives under its original subject, so only the
// subscription shows which consumer has sent it, and each needs its own.
func (p *puller) inbox(from feed, number string) string {
	return p.prefix + [feedCount]string{"source.", "back."}[from] + number
}

// end asks the server to send no more, and still receives the messages already in flight.
func (p *puller) end() {
	close(p.stop)
	for _, sub := range p.subs {
		_ = sub.Drain() // an error is the connection's end
	}
}

// onMessage handles everything that the server sends in answer to pulls.
func (p *puller) onMessage(from feed, m *nats.Msg) {
	// The consumer's owner may set HeadersOnly at any time, and a copy of such a delivery would lose the body. So a
	// message that seems to lack one causes a lookup of the consumer. That also covers the messages that had arrived by
	// then, and checkNotHeadersOnly notes their number in bodiesChecked.
	alreadyChecked := p.bodiesChecked[from] > 0
	if alreadyChecked {
		p.bodiesChecked[from]--
	}
	// Only a delivery has a reply subject, for its ack. The header Status would not tell, because a producer can set it.
	if m.Reply == "" {
		if status, ok := parsePullStatus(m); ok {
			p.forwardStatus(status)
		}
		return
	}
	if !alreadyChecked && seemsToLackBody(m) {
		if ok := p.checkNotHeadersOnly(from, m); !ok { // it has ended the session, and given m back
			return
		}
	}
	d, err := newDelivery(p.session, m, from)
	if err != nil {
		p.session.notify(broker.NoticeWarning, fmt.Sprintf("jetstream: a delivery cannot be read and is left to the server: %v", err))
		return
	}
	// Report a copy that has just returned from a hold. Capture is its record of failures, and the server has put the
	// subject under which it waited into headerScheduler.
	isNewCopy := from == feedBack && d.facts.Capture != nil && !d.facts.Redelivered
	if isNewCopy && strings.HasPrefix(firstValue(m.Header, headerScheduler), p.holdPrefix) {
		p.session.notify(broker.NoticeReturned, d.facts.Capture.ID)
	}
	p.session.enqueue(d)
}

// seemsToLackBody reports whether m looks like a delivery of a consumer with HeadersOnly. The server then leaves the
// body out, and puts its size into a header.
func seemsToLackBody(m *nats.Msg) bool {
	omitted := firstValue(m.Header, headerMsgSize)
	return len(m.Data) == 0 && omitted != "" && omitted != "0"
}

// forwardStatus passes a pull's final status to the pull loop.
func (p *puller) forwardStatus(status pullStatus) {
	select {
	case p.statuses <- status:
	case <-p.stop:
	}
}

// run pulls for as long as the session lives and has room.
func (p *puller) run() {
	for p.awaitFreeSlots() {
		returned := 0 // how many copies have returned
		if p.backDue() {
			p.lastBackPoll = time.Now()
			n, err := p.pull(feedBack, pullRequest{noWait: true})
			if err = p.tolerateBackOffline(err); err != nil {
				p.session.end(err)
				return
			}
			returned = n
		}
		ask := pullRequest{expires: pullWait}
		if returned > 0 { // there may be more, which must not wait behind an idle source
			p.lastBackPoll = time.Time{}
			ask = pullRequest{noWait: true}
		}
		if _, err := p.pull(feedSource, ask); err != nil {
			p.session.end(err)
			return
		}
	}
}

// tolerateBackOffline filters the error of a pull from the back consumer. If only the work stream is unreachable, it
// warns once, sets p.backOffline and returns nil, so that the source keeps flowing.
func (p *puller) tolerateBackOffline(err error) error {
	offline := errors.Is(err, broker.ErrUnreachable) && p.session.conn.alive()
	if offline && !p.backOffline {
		p.session.notify(broker.NoticeWarning, fmt.Sprintf("retried and held messages wait until their stream answers; new messages keep flowing: %v", err))
	}
	p.backOffline = offline
	if offline {
		return nil
	}
	return err
}

// backDue reports whether it is time to ask for returned copies.
func (p *puller) backDue() bool {
	every := backPollInterval
	if p.backOffline {
		every = offlineRetryInterval
	}
	return time.Since(p.lastBackPoll) >= every
}

// awaitFreeSlots waits until enough slots are free, or a few have been free for a moment. It reports whether the
// session is alive. While it waits, it keeps a consumer with an inactive threshold from expiring.
func (p *puller) awaitFreeSlots() bool {
	s := p.session
	var lingered <-chan time.Time
	for {
		var keepAlive <-chan time.Time
		// s.current has the source's settings. The server deletes a consumer that gets no pull for this long.
		if threshold := s.current.Load().inactiveThreshold; threshold > 0 {
			keepAlive = time.After(threshold / 3) // leaves time for another try if one request is lost
		}
		free, enough := s.freeSlots()
		switch {
		case enough:
			return true
		case free > 0 && lingered == nil:
			lingered = time.After(pullLinger)
		}
		select {
		case <-s.slotsFreed:
		case <-lingered:
			return true
		case <-keepAlive:
			p.keepConsumerAlive()
		case <-p.stop:
			return false
		}
	}
}

// keepConsumerAlive keeps the server from deleting an inactive consumer. It pulls with a limit of one byte, which no
// message fits.
func (p *puller) keepConsumerAlive() {
	const unusedToken = "alive" // no pull's number, so that nobody waits for the answer
	err := p.session.conn.nc.PublishRequest(p.subject(feedSource), p.inbox(feedSource, unusedToken), []byte(`{"batch":1,"max_bytes":1,"no_wait":true}`))
	if err != nil {
		p.session.notify(broker.NoticeWarning, fmt.Sprintf("jetstream: could not tell the server that consumer %v is in use: %v", p.session.source.source, err))
	}
}

// pull asks for a message for each free slot, and waits until all have come or the server has ended the request. A busy
// source is asked for more meanwhile, so that it does not wait for the next pull. n only estimates how many came: it is
// the size of the first request, less what was still expected at the end.
func (p *puller) pull(from feed, request pullRequest) (n int, err error) {
	p.firstRequest = p.lastRequest + 1
	n, err = p.sendRequest(from, request)
	if n > 0 && err == nil {
		err = p.await(from, request)
	}
	missing := p.finish()
	return n - missing, classify("ask for messages", err)
}

// sendRequest makes one request and returns how much it asks for.
func (p *puller) sendRequest(from feed, request pullRequest) (n int, err error) {
	request = p.reserveSlots(from, request)
	if request.batch == 0 {
		return 0, nil
	}
	p.lastRequest++
	// A status comes back under this subject, which tells parsePullStatus the request's number and size.
	inbox := p.inbox(from, fmt.Sprintf("%d-%d", p.lastRequest, request.batch))
	body := fmt.Appendf(nil, `{"batch":%d,"expires":%d,"no_wait":%t,"max_bytes":%d}`, request.batch, request.expires, request.noWait, request.maxBytes)
	return request.batch, p.session.conn.nc.PublishRequest(p.subject(from), inbox, body)
}

// reserveSlots sizes a request by the free slots and the consumer's limits, and counts its messages as requested.
func (p *puller) reserveSlots(from feed, request pullRequest) pullRequest {
	s := p.session
	s.mu.Lock()
	defer s.mu.Unlock()
	request.batch = s.freeSlotsLocked()
	request.maxBytes = s.maxPullBytes(request.batch)
	settings := s.current.Load() // the source's limits for a request, 0 for none; the back consumer has none
	if from == feedSource && settings.maxBatch > 0 {
		request.batch = min(request.batch, settings.maxBatch)
	}
	if from == feedSource && settings.maxExpires > 0 {
		request.expires = min(request.expires, settings.maxExpires)
	}
	if request.batch == 0 {
		// No slot is free any more, as after a pause. Do not discard the signal below: no new request would repeat it,
		// and await may be about to wait for it.
		return request
	}
	s.requested += request.batch
	select {
	case <-s.pullComplete: // discard the signal that all earlier requests are filled, or await would return too soon
	default:
	}
	return request
}

// subject returns the subject to which pull requests for a consumer go, within the JetStream domain if there is one.
func (p *puller) subject(from feed) string {
	s := p.session
	if from == feedBack {
		return inDomain(s.conn.params.domain, nextSubject(source{s.names().workStream(), s.source.backConsumer()}))
	}
	return inDomain(s.conn.params.domain, nextSubject(s.source.source))
}

// finish clears the requested count, and returns how many messages did not arrive.
func (p *puller) finish() (missing int) {
	s := p.session
	s.mu.Lock()
	defer s.mu.Unlock()
	missing = s.requested
	s.requested = 0
	s.broadcast() // Pause waits for this
	if s.prefetch == 0 {
		signal(s.readable) // wake a receiver to see the pause
	}
	return missing
}

// await waits until all that a pull has asked for has come, or the server has ended its requests. Meanwhile it asks the
// source for more as slots become free, unless it is the back consumer's turn.
func (p *puller) await(from feed, request pullRequest) error {
	// The server should end a request when it expires. resendInterval is the time that any answer is given to arrive.
	noAnswer := time.NewTimer(request.expires + resendInterval)
	defer noAnswer.Stop()
	for {
		select {
		case <-p.session.pullComplete:
			return nil
		case <-p.session.slotsFreed:
			_, enough := p.session.freeSlots()
			extend := enough && from == feedSource && !p.backDue()
			if !extend {
				continue
			}
			if _, err := p.sendRequest(from, request); err != nil {
				return err
			}
			noAnswer.Reset(request.expires + resendInterval)
		case status := <-p.statuses:
			if isOver, err := p.handleStatus(from, status); isOver {
				return err
			}
		case <-noAnswer.C:
			if err := p.diagnoseNoResponse(from); err != nil {
				return fmt.Errorf("jetstream: the server does not answer a pull request: %w", err)
			}
			return nil // the consumer is fine, but forgets pending pulls when its leader changes
		case <-p.stop:
			return nil
		}
	}
}

// The server ends a pull request that it cannot fill with a status message. This section reads those, and decides
// whether the session goes on.
//
// The session's Probe looks the application's consumer up, and fails if that is gone or no longer usable.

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
