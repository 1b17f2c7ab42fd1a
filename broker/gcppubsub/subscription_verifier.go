package gcppubsub

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// verifyInterval limits how often a subscription is looked up while copies go there. One lookup verifies all copies
// confirmed before it began.
const verifyInterval = 100 * time.Millisecond

// labelInstance tells a subscription of ours from one of the same name that was
// deleted and made again meanwhile.
const labelInstance = label + "-made"

// withInstanceLabel returns sub with a unique instance id in its labels.
func withInstanceLabel(sub *pubsubpb.Subscription) *pubsubpb.Subscription {
	labels := maps.Clone(sub.GetLabels())
	labels[labelInstance] = strings.ToLower(rand.Text())
	return &pubsubpb.Subscription{
		Name: sub.GetName(), Topic: sub.GetTopic(), Labels: labels, AckDeadlineSeconds: sub.GetAckDeadlineSeconds(),
		MessageRetentionDuration: sub.GetMessageRetentionDuration(), ExpirationPolicy: sub.GetExpirationPolicy(),
		EnableMessageOrdering: sub.GetEnableMessageOrdering(), DeadLetterPolicy: sub.GetDeadLetterPolicy(),
	}
}

// subscriptionVerifier verifies that a queue has kept what was published to it. Pub/Sub confirms a message even when no
// subscription is there to keep it. So the original is acknowledged only after a check, started after the
// confirmation, finds the same subscription that existed before the publish.
type subscriptionVerifier struct {
	conn  *conn
	queue ownQueue
	run   func(func()) // starts a goroutine that its owner waits for
	topic string

	usersOwn bool   // the subscription is not ours, so it may push, filter or export
	filter   string // that it had then

	// onFailure is set for a publisher. That has no watch: a ping does not show a replaced topic or subscription.
	onFailure func()

	// With a sessionCtx, a watch stands in for most lookups. Only verifyLoop uses these.
	sessionCtx context.Context
	watch      *subscriptionWatch
	nextCheck  time.Time

	mu       sync.Mutex
	missing  bool   // or unreadable, at the last lookup
	instance string // of the subscription that was there last
	waiting  []pendingVerification
	running  bool
}

// pendingVerification waits for the next lookup. Without an instance id, any subscription passes.
type pendingVerification struct {
	instance *string
	done     func(mark string, err error)
}

func (p *subscriptionVerifier) hasInstance() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.instance != ""
}

// currentInstance returns the instance id of the subscription that will keep what is published now.
func (p *subscriptionVerifier) currentInstance() (instance string, err error) {
	p.mu.Lock()
	missing, instance := p.missing, p.instance
	p.mu.Unlock()
	if !missing {
		return instance, nil
	}
	found := make(chan struct{})
	p.enqueue(pendingVerification{done: func(m string, e error) {
		instance = m
		err = e
		close(found)
	}})
	<-found
	return instance, err
}

// verify calls then with nil once the copies that were confirmed before are known to be kept by the subscription with
// that instance id, with [broker.ErrUnrouted] when they are not, and with [broker.ErrUnknown] when nobody can say.
func (p *subscriptionVerifier) verify(instance string, then func(error)) {
	p.enqueue(pendingVerification{&instance, func(_ string, err error) { then(err) }})
}

// send publishes to the queue, and returns the instance id to verify against.
func (p *subscriptionVerifier) send(ctx context.Context, m *pubsubpb.PubsubMessage) (instance string, err error) {
	instance, errs := p.sendAll(ctx, []*pubsubpb.PubsubMessage{m})
	return instance, errs[0]
}

func (p *subscriptionVerifier) sendAll(ctx context.Context, list []*pubsubpb.PubsubMessage) (instance string, errs []error) {
	instance, err := p.currentInstance()
	if err != nil {
		return "", slices.Repeat([]error{err}, len(list))
	}
	if !p.usersOwn {
		for _, m := range list {
			renamePrefix(m.GetAttributes(), clientPrefix, escapedClientPrefix)
		}
	}
	errs = p.conn.publishAll(ctx, p.topic, list)
	if errors.Is(errors.Join(errs...), broker.ErrUnrouted) {
		p.invalidate() // the topic is gone, and a recreated one is not the same
	}
	return instance, errs
}

// store publishes and verifies. A result is nil if that message is kept.
func (p *subscriptionVerifier) store(ctx context.Context, list []*pubsubpb.PubsubMessage) []error {
	instance, errs := p.sendAll(ctx, list)
	return verifyConfirmed(errs, func() error { return p.await(instance) })
}

// verifyConfirmed gives the messages that were confirmed the result of one verification.
func verifyConfirmed(errs []error, verify func() error) []error {
	verify = sync.OnceValue(verify)
	for i, err := range errs {
		if err == nil {
			errs[i] = verify()
		}
	}
	return errs
}

// invalidate lets nothing more be published until a lookup has found the subscription.
func (p *subscriptionVerifier) invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.missing = true
	if p.onFailure != nil {
		p.onFailure()
	}
}

// await is the blocking form of verify.
func (p *subscriptionVerifier) await(instance string) error {
	result := make(chan error, 1)
	p.verify(instance, func(err error) { result <- err })
	return <-result
}

func (p *subscriptionVerifier) enqueue(w pendingVerification) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = append(p.waiting, w)
	if !p.running {
		p.running = true
		p.run(p.verifyLoop)
	}
}

// verifyLoop runs lookups until no verification is pending.
func (p *subscriptionVerifier) verifyLoop() {
	for {
		p.conn.sleep(time.Until(p.nextCheck))
		p.mu.Lock()
		list, missing := p.waiting, p.missing
		p.running = len(list) > 0
		if p.running {
			p.waiting = nil
		}
		p.mu.Unlock()
		if len(list) == 0 {
			return
		}
		if len(list) > 1 || p.onFailure == nil { // a lone publisher has nobody to share a lookup with
			p.nextCheck = time.Now().Add(verifyInterval)
		}
		instance, err := p.check(missing)
		for _, w := range list {
			p.answer(w, instance, err)
		}
	}
}

func (p *subscriptionVerifier) answer(w pendingVerification, instance string, err error) {
	if err == nil && w.instance != nil && *w.instance != instance {
		instance = ""
		err = fmt.Errorf("gcppubsub: subscription %s was made again, and may not have the copy: %w", p.queue.id, broker.ErrUnrouted)
	}
	if err != nil && p.onFailure != nil {
		p.onFailure()
	}
	w.done(instance, err)
}

// check asks the watch, or else looks the subscription up and begins to watch it.
func (p *subscriptionVerifier) check(missing bool) (instance string, err error) {
	if !missing && p.watch != nil && p.watch.confirm(p.sessionCtx) {
		return p.watch.instance, nil
	}
	p.watch = nil
	if instance, err = p.lookUp(); err != nil || p.sessionCtx == nil {
		return instance, err
	}
	if now := time.Now(); p.conn.pingsWork(p.sessionCtx, p.queue.project) {
		w := &subscriptionWatch{conn: p.conn, path: p.queue.subscription(), instance: instance, until: now.Add(lookupInterval), seenAt: now}
		p.watch = w
		p.run(func() { w.run(p.sessionCtx) })
	}
	return instance, nil
}

// lookUp looks for the subscription until there is an answer, or no time is left.
func (p *subscriptionVerifier) lookUp() (instance string, err error) {
	until := time.Now().Add(p.conn.callTimeout)
	for try := 0; ; try++ {
		sub, err := p.conn.subscription(context.Background(), p.queue.subscription())
		switch {
		case err == nil && p.usersOwn && sub.GetFilter() != p.filter:
			return p.recordLookup("", "has another filter now")
		case err == nil && p.usersOwn && sub.GetTopic() == p.topic && !sub.GetDetached():
			return p.recordLookup("", "")
		case err == nil:
			return p.recordLookup(sub.GetLabels()[labelInstance], lossReason(sub, p.topic))
		case errors.Is(err, broker.ErrMissing):
			return p.recordLookup("", "is missing")
		case broker.Permanent(err), !p.conn.sleepIfBefore(wait.Backoff(try, minBackoff, p.conn.callTimeout), until):
			p.invalidate() // or each try would leave one more copy
			return "", fmt.Errorf("gcppubsub: cannot check whether the copy is kept: %w: %w", broker.ErrUnknown, err)
		}
	}
}

func (p *subscriptionVerifier) recordLookup(instance, flaw string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.missing = flaw != ""
	p.instance = instance
	if p.missing {
		return "", fmt.Errorf("gcppubsub: nothing keeps the copy: subscription %s %s: %w", p.queue.id, flaw, broker.ErrUnrouted)
	}
	return instance, nil
}
