package awssqs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/lifecycle"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Broker is SQS in one region, as one identity sees it. It may be used from
// many goroutines at once.
type Broker struct {
	// conf is a pointer so that it shows no secret: if fmt prints the fields of a Broker without asking String, it
	// prints only the address.
	conf   *Config
	names  names // derives the names of the driver's own queues from that of a consumed queue
	client *client

	sessions lifecycle.Sessions[*transport] // one for each open consumer; it also records that Close was called

	mu         sync.Mutex
	urls       map[string]string   // caches the URLs of queues, by the caller's spelling: a name, a URL or an ARN
	listedAt   time.Time           // when urls last got all queues of the account; see wasJustMissing
	identities map[string]identity // caches the one spelling of each queue, by the caller's; see identify

	formats sift.Formats
}

// UseFormats is for the holdfast command. It sets [broker.Message].Formats of the stored messages that b reads.
func (b *Broker) UseFormats(f *formats.Formats) { b.formats.Store(f) }

// Open checks conf but does not call SQS: the first consumer's session reports an outage or refused credentials. An
// error is of class [broker.ErrConfig] and has one line for each fault.
func Open(ctx context.Context, conf Config) (*Broker, error) {
	conf = conf.withDefaults()
	if err := conf.check(); err != nil {
		return nil, err
	}
	c, err := newClient(ctx, conf)
	if err != nil {
		return nil, err
	}
	return &Broker{
		conf: &conf, names: names{conf.Namespace, conf.ParkedSuffix, conf.HoldSuffix}, client: c,
		urls: map[string]string{},
	}, nil
}

// Open opens a session on sub.Queue, the source, and implements [broker.Broker]. It first creates two queues if they
// are missing: the parked queue and the hold queue.
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	if err := b.checkSubscription(sub); err != nil {
		return nil, err
	}
	if err := b.checkOpen(); err != nil {
		return nil, err
	}
	source, err := b.describeSource(ctx, sub.Queue)
	if err != nil {
		if errors.Is(err, broker.ErrMissing) {
			b.forgetURL(sub.Queue) // so that the next try looks it up again
			err = fmt.Errorf("%w; if it is missing, declare it, or ask its owner to create it: %s", err, createSourceCommand(sub.Queue))
		}
		return nil, err
	}
	urls := map[string]string{sub.Queue: source.url}
	for _, queue := range []string{b.names.parkedOf(sub.Queue), b.names.holdOf(sub.Queue)} {
		if err := b.ensureQueue(ctx, &source, queue); err != nil {
			return nil, err
		}
		if urls[queue], err = b.urlOf(ctx, queue); err != nil {
			return nil, err
		}
	}
	// A held message returns as a copy that is sent to the source. So does a released one that must keep its counts.
	// Messages that succeed, are retried or are parked need no such permission, so only warn.
	if err := b.client.checkSendPermission(ctx, source.url); err != nil {
		source.warn("held messages will not come back: %v", err)
	}
	t := newTransport(b, sub, source, urls)
	if !b.sessions.Add(t) { // Close was called meanwhile
		return nil, fmt.Errorf("awssqs: %w", broker.ErrClosed)
	}
	for _, text := range source.warnings {
		t.warn(text)
	}
	t.start()
	return t.session, nil
}

func (b *Broker) checkSubscription(sub broker.Subscription) error {
	if err := b.names.checkQueue(sub.Queue); err != nil {
		return err
	}
	// Rungs are the retry delays. A retry hides the message, and SQS limits how long it can stay hidden.
	for _, delay := range sub.Rungs {
		if delay < time.Millisecond || delay > maxVisibility {
			return fmt.Errorf("%w: awssqs: Subscription.Rungs must be 1ms to %v, not %v", broker.ErrConfig, maxVisibility, delay)
		}
	}
	return nil
}

func (b *Broker) checkOpen() error {
	if b.sessions.Closed() {
		return fmt.Errorf("awssqs: %w", broker.ErrClosed)
	}
	return nil
}

// urlOf returns the URL of a queue. It caches the result, which stays the same even if the queue is created again.
//
// SQS allows no slash in a name, so shop/orders is the queue shop-orders, with a tag that records the declared name.
// For such a name, urlOf checks the tag, so that it does not take somebody else's shop-orders.
func (b *Broker) urlOf(ctx context.Context, queue string) (string, error) {
	b.mu.Lock()
	url := b.urls[queue]
	b.mu.Unlock()
	if url != "" {
		return url, nil
	}
	url, err := b.client.url(ctx, queue)
	if err == nil && hasSlash(queue) {
		err = b.checkNameTag(ctx, queue, url)
	}
	if err != nil {
		return "", err
	}
	b.cacheURL(queue, url)
	return url, nil
}

func (b *Broker) cacheURL(queue, url string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.urls[queue] = url
}

func (b *Broker) forgetURL(queue string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.urls, queue)
}

// String returns [Config.String], so that printing a broker shows no secret.
func (b *Broker) String() string { return b.conf.String() }

// GoString is String, so that %#v does not show a secret either.
func (b *Broker) GoString() string { return b.String() }

// Close implements [broker.Broker]. It ends all sessions, and waits for them until the close timeout, [broker.Parting].
// Requests still in flight finish on their own.
func (b *Broker) Close() error {
	sessions, first := b.sessions.Close()
	if !first { // it was closed before
		return nil
	}
	for _, t := range sessions {
		t.session.End(broker.ErrClosed)
	}
	ctx, cancel := context.WithTimeout(context.Background(), broker.Parting)
	defer cancel()
	for _, t := range sessions {
		t.session.Wait(ctx)
	}
	return nil
}

// ParkedPlace returns the name of the parked queue for queue, which no other source shares. It implements
// [broker.FailureQueueNamer].
func (b *Broker) ParkedPlace(queue string) (name string, shared bool) {
	return b.names.parkedOf(queue), false
}

// HoldPlace returns the name of the hold queue for queue. It implements [broker.FailureQueueNamer].
func (b *Broker) HoldPlace(queue string) string { return b.names.holdOf(queue) }
