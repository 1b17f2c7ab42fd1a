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
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
)

// verifyInterval limits how often a subscription is looked up while copies go there. One lookup verifies all copies
// confirmed before it began.
const verifyInterval = 100 * time.Millisecond

// labelInstance names the label with the instance id of a subscription that the driver has created: a random text. It
// tells that subscription from one of the same name that was deleted and made again meanwhile. Any other subscription
// has the empty id.
const labelInstance = label + "-made"

// withInstanceLabel returns a copy of sub with a unique instance id in its labels. It copies the settings that the
// driver gives its own subscriptions, and no others.
func withInstanceLabel(sub *pubsubpb.Subscription) *pubsubpb.Subscription {
	labels := maps.Clone(sub.GetLabels())
	labels[labelInstance] = strings.ToLower(rand.Text()) // a label's value may have no capitals
	return &pubsubpb.Subscription{
		Name: sub.GetName(), Topic: sub.GetTopic(), Labels: labels, AckDeadlineSeconds: sub.GetAckDeadlineSeconds(),
		MessageRetentionDuration: sub.GetMessageRetentionDuration(), ExpirationPolicy: sub.GetExpirationPolicy(),
		EnableMessageOrdering: sub.GetEnableMessageOrdering(), DeadLetterPolicy: sub.GetDeadLetterPolicy(),
	}
}

// subscriptionVerifier publishes copies of messages for one subscription, and verifies that it has kept them. Pub/Sub
// confirms a message even when no subscription is there to keep it. So the original is acknowledged only after a check,
// started after the confirmation, finds the same subscription that existed before the publish.
//
// A check is a lookup (GetSubscription), for which a project has a small quota. A consumer's session mostly avoids it
// with a [subscriptionWatch], which pings the subscription instead.
type subscriptionVerifier struct {
	conn  *conn
	queue ownQueue     // the subscription's project and id, also if it is a user's
	run   func(func()) // starts a goroutine that its owner waits for
	topic string

	ownedByUser bool // the subscription is not the driver's, so it may push, filter or export
	// filter is the filter of such a subscription when the verifier was made, against which the caller has checked its
	// copies.
	filter string

	// A verifier serves a consumer's session, a scan, a copy publisher or a publisher. onFailure is set for a publisher, and
	// drops its cached destination. A publisher's verifier has no watch, because a ping does not show that a user has
	// replaced a topic or a subscription.
	onFailure func()

	// forNewMessages is set for a producer, which removes no original. Its messages pass if a lookup fails, unless the
	// last one found that nothing keeps them. Only verifyLoop uses noLookupUntil.
	forNewMessages bool
	noLookupUntil  time.Time

	// With a sessionCtx, a watch stands in for most lookups. Only verifyLoop uses these.
	sessionCtx context.Context
	watch      *subscriptionWatch
	nextCheck  time.Time // the earliest time for the next check

	mu       sync.Mutex
	missing  bool   // the last lookup has failed, or found nothing that keeps copies
	instance string // of the subscription that was there last
	waiting  []pendingVerification
	running  bool // verifyLoop runs
}

// pendingVerification waits for the next check. instance is the id that the subscription must have, or nil for any.
type pendingVerification struct {
	instance *string
	done     func(instance string, err error)
}

// hasInstance reports whether the subscription has an instance id, and so was created by the driver.
func (v *subscriptionVerifier) hasInstance() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.instance != ""
}

// lastFound returns the result of the last lookup.
func (v *subscriptionVerifier) lastFound() (instance string, missing bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.instance, v.missing
}

// currentInstance returns the instance id of the subscription that will keep what is published now. It waits for a
// lookup if the last one has failed.
func (v *subscriptionVerifier) currentInstance() (instance string, err error) {
	instance, missing := v.lastFound()
	if !missing {
		return instance, nil
	}
	found := make(chan struct{})
	v.enqueue(pendingVerification{done: func(current string, lookupErr error) {
		instance = current
		err = lookupErr
		close(found)
	}})
	<-found
	return instance, err
}

// verify checks that the subscription with that instance id has kept the copies that were confirmed before the call.
// done gets nil if it has, [broker.ErrUnrouted] if it may not have, and [broker.ErrUnknown] if the check has failed.
func (v *subscriptionVerifier) verify(instance string, done func(error)) {
	v.enqueue(pendingVerification{&instance, func(_ string, err error) { done(err) }})
}

// send publishes to the queue, and returns the instance id to verify against.
func (v *subscriptionVerifier) send(ctx context.Context, m *pubsubpb.PubsubMessage) (instance string, err error) {
	instance, errs := v.sendAll(ctx, []*pubsubpb.PubsubMessage{m})
	return instance, errs[0]
}

// sendAll is send for several messages. For one of the driver's subscriptions, it first renames, in place, the
// messages' attributes that have Google's reserved prefix, so that they survive the publish.
func (v *subscriptionVerifier) sendAll(ctx context.Context, list []*pubsubpb.PubsubMessage) (instance string, errs []error) {
	instance, err := v.currentInstance()
	if err != nil {
		return "", slices.Repeat([]error{err}, len(list))
	}
	if !v.ownedByUser {
		for _, m := range list {
			renamePrefix(m.GetAttributes(), clientPrefix, escapedClientPrefix)
		}
	}
	errs = v.conn.publishAll(ctx, v.topic, list)
	if errors.Is(errors.Join(errs...), broker.ErrUnrouted) {
		v.invalidate() // the topic is gone, and a recreated one is not the same
	}
	return instance, errs
}

// store publishes and verifies. A result is nil if that message is kept.
func (v *subscriptionVerifier) store(ctx context.Context, list []*pubsubpb.PubsubMessage) []error {
	instance, errs := v.sendAll(ctx, list)
	return verifyConfirmed(errs, func() error { return v.await(instance) })
}

// verifyConfirmed takes the results of a publish, and replaces each nil by the result of verify, which runs at most
// once.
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
func (v *subscriptionVerifier) invalidate() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.missing = true
	if v.onFailure != nil {
		v.onFailure()
	}
}

// await is the blocking form of verify.
func (v *subscriptionVerifier) await(instance string) error {
	result := make(chan error, 1)
	v.verify(instance, func(err error) { result <- err })
	return <-result
}

func (v *subscriptionVerifier) enqueue(pending pendingVerification) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.waiting = append(v.waiting, pending)
	if !v.running {
		v.running = true
		v.run(v.verifyLoop)
	}
}

// verifyLoop runs checks until no verification is pending. Each check answers all that were waiting when it began.
func (v *subscriptionVerifier) verifyLoop() {
	for {
		v.conn.sleep(time.Until(v.nextCheck))
		v.mu.Lock()
		list, missing := v.waiting, v.missing
		v.running = len(list) > 0
		if v.running {
			v.waiting = nil
		}
		v.mu.Unlock()
		if len(list) == 0 {
			return
		}
		// Pause before the next check, so that more copies share it. Skip the pause for a publisher (it has onFailure)
		// with a single verification: it has nobody to share with.
		if len(list) > 1 || v.onFailure == nil {
			v.nextCheck = time.Now().Add(verifyInterval)
		}
		instance, err := v.check(missing)
		for _, w := range list {
			v.answer(w, instance, err)
		}
	}
}

// answer passes the result of a check to one pending verification. It fails if that expects another instance.
func (v *subscriptionVerifier) answer(pending pendingVerification, instance string, err error) {
	if err == nil && pending.instance != nil && *pending.instance != instance {
		instance = ""
		err = fmt.Errorf("gcppubsub: subscription %s was made again, and may not have the copy: %w", v.queue.id, broker.ErrUnrouted)
	}
	if err != nil && v.onFailure != nil {
		v.onFailure()
	}
	pending.done(instance, err)
}

// check returns the instance id of the subscription that exists now. It asks the watch, or else looks the subscription
// up and, in a session, begins to watch it. missing forces the lookup.
func (v *subscriptionVerifier) check(missing bool) (instance string, err error) {
	if !missing && time.Now().Before(v.noLookupUntil) {
		instance, _ = v.lastFound()
		return instance, nil
	}
	if !missing && v.watch != nil && v.watch.confirm(v.sessionCtx) {
		return v.watch.instance, nil
	}
	// The watch is absent, broken or expired, or the lookup is forced. An old watch's goroutine ends by itself.
	v.watch = nil
	if instance, err = v.lookUp(); err != nil || v.sessionCtx == nil {
		return instance, err
	}
	if now := time.Now(); v.conn.pingsWork(v.sessionCtx, v.queue.project) {
		w := &subscriptionWatch{conn: v.conn, path: v.queue.subscription(), instance: instance, until: now.Add(lookupInterval), seenAt: now}
		v.watch = w
		v.run(func() { w.run(v.sessionCtx) })
	}
	return instance, nil
}

// lookUp looks the subscription up until there is an answer, or no time is left. It records the answer in v.
func (v *subscriptionVerifier) lookUp() (instance string, err error) {
	until := time.Now().Add(v.conn.callTimeout)
	for try := 0; ; try++ {
		sub, err := v.conn.subscription(context.Background(), v.queue.subscription())
		isUsersOwn := err == nil && v.ownedByUser
		last, wasMissing := v.lastFound()
		switch {
		case isUsersOwn && sub.GetFilter() != v.filter:
			return v.recordLookup("", "has another filter now") // so it may not have taken the copies
		case isUsersOwn && sub.GetTopic() == v.topic && !sub.GetDetached():
			// It is fine, even if it pushes or filters, and needs no instance id.
			return v.recordLookup("", "")
		case err == nil: // the driver's own, or a user's that has lost its topic
			return v.recordLookup(sub.GetLabels()[labelInstance], lossReason(sub, v.topic))
		case errors.Is(err, broker.ErrMissing):
			return v.recordLookup("", "is missing")
		case v.forNewMessages && !wasMissing:
			v.noLookupUntil = time.Now().Add(subscribers.PauseAfterFailure)
			return last, nil
		// Give up if no retry can help, or if no time is left. Otherwise sleepIfBefore has slept, and the loop goes on.
		case broker.Permanent(err), !v.conn.sleepIfBefore(wait.Backoff(try, minBackoff, v.conn.callTimeout), until):
			v.invalidate() // stop publishing, or each retry of the caller would leave one more copy
			return "", fmt.Errorf("gcppubsub: cannot check whether the copy is kept: %w: %w", broker.ErrUnknown, err)
		}
	}
}

// recordLookup saves and returns the result of a lookup. flaw says why the subscription keeps no copies, or is empty.
func (v *subscriptionVerifier) recordLookup(instance, flaw string) (string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.missing = flaw != ""
	v.instance = instance
	if v.missing {
		return "", fmt.Errorf("gcppubsub: nothing keeps the copy: subscription %s %s: %w", v.queue.id, flaw, broker.ErrUnrouted)
	}
	return instance, nil
}
