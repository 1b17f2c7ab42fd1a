package rabbitmq

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// A [publisher] has many messages in flight, and RabbitMQ answers a bad one by closing the channel without saying which
// it was. What should happen then depends on who publishes: a consumer that copies a failed message, a replay, or a
// producer's outlet (see [Broker.OpenOutlet]). Each has its own policy.
//
// A "class" is one of package broker's errors, such as [broker.ErrUnknown], by which callers decide what to do.

// errorPolicy defines how a publisher fails, which depends on its owner.
type errorPolicy interface {
	// classifyClose turns the broker's reason for closing the channel into an error with a class.
	classifyClose(*amqp.Error) error

	// onConfirmTimeout is called when a confirm does not come in time. It runs concurrently with the publisher's
	// goroutine, which may be stuck in a write.
	onConfirmTimeout(*publisher)

	// mayResend reports whether a message may be sent again when nobody can say
	// whether the broker has it.
	mayResend() bool

	// maxUnconfirmed is how many publishes may wait for their confirm.
	maxUnconfirmed() int
}

// copyErrorPolicy is the error policy for a consumer's copies of failed messages. It may resend, since duplicates can
// be recognised: they have the same failure id in their headers. The original stays until a copy is stored. A
// [syncPublisher] uses it too.
type copyErrorPolicy struct {
	onUnconfirmed func() // called when a confirm is late; may be nil
}

func (copyErrorPolicy) mayResend() bool { return true }

func (copyErrorPolicy) maxUnconfirmed() int { return confirmWindow }

func (copyErrorPolicy) classifyClose(amqpErr *amqp.Error) error {
	if large := tooLargeError(amqpErr, broker.ErrRefused); large != nil {
		return large
	}
	switch amqpErr.Code {
	case amqp.AccessRefused:
		return refusedPublish(amqpErr.Reason)
	case amqp.NotFound:
		return classified(broker.ErrUnknown,
			"an exchange was deleted while in use; Holdfast declares it again when it reconnects (%s)", amqpErr.Reason)
	}
	return classified(broker.ErrUnknown, "the broker closed the publishing channel: %s", amqpErr.Reason)
}

// replayErrorPolicy is the error policy of a replay, whose copies may go to any exchange with any key. RabbitMQ's topic
// permissions can forbid a user single routing keys. Such a refusal fails only the copies with that key.
type replayErrorPolicy struct{ copyErrorPolicy }

func (r replayErrorPolicy) classifyClose(amqpErr *amqp.Error) error {
	if amqpErr.Code != amqp.AccessRefused || !strings.Contains(amqpErr.Reason, "access to topic '") {
		return r.copyErrorPolicy.classifyClose(amqpErr)
	}
	return &faultError{
		error: classified(broker.ErrPermission, "the routing key is refused: grant it on the management page, or with rabbitmqctl set_topic_permissions (%s)", amqpErr.Reason),
		matches: func(req *publishRequest) bool {
			// An outlet's test for the key needs the exchange, which here differs from copy to copy.
			_, hasKey := outletErrorPolicy{req.exchange}.refusedTopic(amqpErr.Reason)
			return hasKey(req)
		},
		singleMessage: true,
	}
}

// refusedPublish explains why the broker has refused a publish. A consumer's declarations at its start can succeed
// without the right to write to an exchange, so its lack may show only now.
func refusedPublish(reason string) error {
	what, exchange := "publishing", refusedName(reason)
	if exchange == defaultExchangeName { // a consumer uses it for replies, and not for its copies
		what = "sending replies"
	}
	return permissionError(what, reason, []grant{{Right: "write", Kind: "exchange", Name: exchange}})
}

// onConfirmTimeout drops the whole connection. On RabbitMQ 3.10, a connection hangs if the target of a publish was
// deleted, and a channel cannot even be closed then.
func (e copyErrorPolicy) onConfirmTimeout(p *publisher) {
	if e.onUnconfirmed != nil {
		e.onUnconfirmed()
	}
	if c := p.conn.Load(); c != nil {
		c.drop(confirmTimeoutError(c.endpoint, p.sharedConn.conf, "the publishing connection was dropped"))
	}
}

func confirmTimeoutError(at endpoint, conf Config, consequence string) error {
	return classified(broker.ErrUnknown, "%s confirmed nothing for %v: %s", at, conf.ConfirmTimeout, consequence)
}

// faultError is the reason that the broker closed the channel, with the messages that may have caused it. The broker does
// not say which one did.
type faultError struct {
	error
	matches       func(*publishRequest) bool // whether a message may have caused it
	singleMessage bool                       // it is the fault of one message: the others can go on
	sizeLimit     int                        // the broker's size limit if a message was too large; 0 for any other fault
}

func (e *faultError) Unwrap() error { return e.error }

// tooLargePattern captures the message's size and the limit. The optional words cover the broker's different wordings.
var tooLargePattern = regexp.MustCompile(`message size (\d+) (?:is )?larger than (?:configured )?max size (\d+)`)

// tooLargeError returns an error of that class if the broker has closed the channel for a message with more bytes than
// it takes, and otherwise nil.
func tooLargeError(amqpErr *amqp.Error, class error) *faultError {
	m := tooLargePattern.FindStringSubmatch(amqpErr.Reason)
	if m == nil {
		return nil
	}
	size, _ := strconv.Atoi(m[1]) // the pattern matches only digits
	limit, _ := strconv.Atoi(m[2])
	return &faultError{
		error: classified(class, "the message has %s bytes and the broker takes %s: "+
			"raise max_message_size there, or publish less", m[1], m[2]),
		matches:       func(req *publishRequest) bool { return len(req.msg.Body) == size },
		singleMessage: true,
		sizeLimit:     limit,
	}
}

// causedByPublish reports whether the broker closed a channel or a connection because of something that we sent. That
// is a failed precondition, or any error that closes the whole connection, unless the close was forced. Other errors of
// a channel, such as a missing exchange or permission, are left to the error policy.
func causedByPublish(amqpErr *amqp.Error) bool {
	if amqpErr == nil || !amqpErr.Server { // the client library makes errors too, as for a lost connection
		return false
	}
	switch amqpErr.Code {
	case amqp.PreconditionFailed:
		return true
	case amqp.ConnectionForced: // an operator or a shutdown
		return false
	}
	return !isChannelError(amqpErr.Code)
}

// rejectedMessageError is the error for a message that makes the broker close the channel or the connection, even
// when it is sent alone.
type rejectedMessageError struct{ reason string }

func (e *rejectedMessageError) Error() string {
	return "rabbitmq: the broker does not take the message, and closes the channel for it: " + e.reason
}

func (e *rejectedMessageError) Unwrap() error { return broker.ErrRefused }

// lastMatch returns the index of the newest unconfirmed message that may have caused the fault, or -1.
func (e *faultError) lastMatch(unconfirmed []pendingConfirm) int {
	i := len(unconfirmed) - 1
	for i >= 0 && !e.matches(unconfirmed[i].request) {
		i--
	}
	return i
}

// unconfirmedOutcomes returns the outcome of each unconfirmed publish, oldest first, after a publisher ended for the
// reason why (nil: it was stopped). Outcomes are unknown, unless why is a [faultError]. The broker reads in order and
// stops at the message at fault. So the newest message that matches the fault is certainly not stored, and neither is
// anything after it. Earlier messages may be stored, with their confirms lost.
func unconfirmedOutcomes(unconfirmed []pendingConfirm, why error) []error {
	text := "the publisher was stopped before the broker confirmed the message"
	if why != nil {
		text = "the broker did not confirm the message: " + unprefixedText(why)
	}
	list := make([]error, len(unconfirmed))
	for i := range list {
		list[i] = classified(broker.ErrUnknown, "%s", text)
	}
	var fault *faultError
	if !errors.As(why, &fault) {
		return list
	}
	if newest := fault.lastMatch(unconfirmed); newest >= 0 {
		list[newest] = fault
		for i := newest + 1; i < len(list); i++ {
			list[i] = classified(broker.ErrClosed, "the broker had closed the channel before it read the message")
		}
	}
	return list
}

// outletErrorPolicy is the error policy of a producer's publisher to one exchange.
type outletErrorPolicy struct{ exchange string }

// mayResend is false, because the caller decides whether to send a message again. The relay, which publishes an outbox
// table, then marks it as a possible duplicate.
func (outletErrorPolicy) mayResend() bool { return false }

// maxUnconfirmed keeps one outlet from blocking the others. When a queue takes nothing, for example because most of its
// replicas are down, RabbitMQ's flow control reads 200 to 400 more messages of the channel. After those it reads
// nothing of the connection, which all outlets share.
func (outletErrorPolicy) maxUnconfirmed() int { return 200 }

func (s outletErrorPolicy) classifyClose(amqpErr *amqp.Error) error {
	// From an outlet, ErrConfig means that this broker cannot carry the message.
	if large := tooLargeError(amqpErr, broker.ErrConfig); large != nil {
		return large
	}
	every := func(*publishRequest) bool { return true }
	what := "publishing to " + exchangeText(s.exchange)
	switch amqpErr.Code {
	case amqp.NotFound:
		return &faultError{error: missingExchange(s.exchange, amqpErr.Reason), matches: every}
	case amqp.AccessRefused:
		if topic, hasKey := s.refusedTopic(amqpErr.Reason); hasKey != nil {
			return &faultError{error: topicError(what, topic, amqpErr.Reason), matches: hasKey, singleMessage: true}
		}
		return &faultError{error: permissionError(what, amqpErr.Reason, []grant{s.grant()}), matches: every}
	}
	return classified(broker.ErrUnknown, "the broker closed the channel of %s: %s", what, amqpErr.Reason)
}

// refusedTopic reads from the broker's reason which routing key a topic permission has refused:
//
//	access to topic 'KEY' in exchange 'EXCHANGE' in vhost ...
//
// It also returns a test for the messages with that key, which is nil if the reason is another. The broker cuts its
// text after 252 bytes and adds "...", perhaps within the key. So the test accepts a text that ends early, too.
func (s outletErrorPolicy) refusedTopic(reason string) (key string, hasKey func(*publishRequest) bool) {
	_, rest, found := strings.Cut(reason, "access to topic '")
	if !found {
		return "", nil
	}
	end := "' in exchange '" + s.exchange + "'"
	key, _, _ = strings.Cut(rest, end)
	rest = strings.TrimSuffix(rest, "...")
	return key, func(req *publishRequest) bool {
		return strings.HasPrefix(rest, req.key+end) || strings.HasPrefix(req.key+end, rest)
	}
}

func (s outletErrorPolicy) grant() grant {
	return grant{Right: "write", Kind: "exchange", Name: cmp.Or(s.exchange, defaultExchangeName)}
}

func topicError(what, key, reason string) error {
	return classified(broker.ErrPermission, "%s: the routing key %q is refused: "+
		"grant it on the management page, or with rabbitmqctl set_topic_permissions (%s)", what, key, reason)
}

func missingExchange(name, reason string) error {
	return classified(broker.ErrMissing, "%s does not exist: declare it, or correct the destination (%s)", exchangeText(name), reason)
}

func exchangeText(name string) string {
	if name == "" {
		return "the default exchange"
	}
	return fmt.Sprintf("exchange %q", name)
}

// onConfirmTimeout ends this outlet alone. Dropping the connection would leave the outcome of other outlets' messages
// unknown, just because one destination confirms nothing. If the whole connection hangs, that shows when the publisher
// closes its channel.
func (outletErrorPolicy) onConfirmTimeout(p *publisher) {
	c := p.conn.Load()
	p.cancel(confirmTimeoutError(c.endpoint, p.sharedConn.conf, "its channel was given up"))
}

// defaultExchangeName is the default exchange's name in permissions.
const defaultExchangeName = "amq.default"

// RabbitMQ's topic permissions can forbid single routing keys. The broker then closes the channel, which leaves the
// outcome of all messages in flight unknown. So a publisher remembers refused keys, and sends a message alone if its
// key may be refused.

const (
	// keyRefusalTTL is how long messages with a refused key fail at once, without being sent.
	keyRefusalTTL = 5 * time.Second

	// keyCautionPeriod is how long every untried key is sent alone, once the broker has refused two keys within that
	// time.
	keyCautionPeriod = time.Minute

	// maxKeys is how many refused keys, and how many accepted ones, are remembered. A full map is emptied.
	maxKeys = 1000
)

// topicKey is a routing key at one exchange: the subject of a topic permission.
type topicKey struct{ exchange, key string }

// keyPermissions remembers which routing keys the broker has refused.
type keyPermissions struct {
	refused        map[topicKey]refusedKey
	lastNewRefusal time.Time         // when a key was last added to refused
	cautiousUntil  time.Time         // until then a key is sent alone, unless the broker has accepted it
	accepted       map[topicKey]bool // filled only once cautiousUntil has been set
}

// refusedKey is why a routing key is refused, and until when nobody asks again.
type refusedKey struct {
	err   error
	until time.Time
}

func newKeyPermissions() keyPermissions {
	return keyPermissions{refused: map[topicKey]refusedKey{}, accepted: map[topicKey]bool{}}
}

// refusal returns the remembered refusal of key, or nil if there is none or it has expired.
func (k *keyPermissions) refusal(key topicKey) error {
	if refused, there := k.refused[key]; there && time.Now().Before(refused.until) {
		return refused.err
	}
	return nil
}

// mayBeRefused reports whether the broker may refuse key. Either it has done so before, or it is
// refusing many keys and has not accepted this one yet. That happens when keys name customers, for
// example.
func (k *keyPermissions) mayBeRefused(key topicKey) bool {
	if _, refused := k.refused[key]; refused {
		return true
	}
	return !k.cautiousUntil.IsZero() && !k.accepted[key] && time.Now().Before(k.cautiousUntil)
}

// recordRefused records that the broker does not permit key.
func (k *keyPermissions) recordRefused(key topicKey, why error) {
	now := time.Now()
	if _, again := k.refused[key]; !again {
		if now.Sub(k.lastNewRefusal) < keyCautionPeriod {
			k.cautiousUntil = now.Add(keyCautionPeriod)
		}
		k.lastNewRefusal = now
	}
	if len(k.refused) == maxKeys {
		clear(k.refused)
	}
	k.refused[key] = refusedKey{why, now.Add(keyRefusalTTL)}
	delete(k.accepted, key)
}

// recordAccepted records that the broker took a message with key.
func (k *keyPermissions) recordAccepted(key topicKey) {
	delete(k.refused, key)
	if k.cautiousUntil.IsZero() || k.accepted[key] {
		return
	}
	if len(k.accepted) == maxKeys {
		clear(k.accepted)
	}
	k.accepted[key] = true
}
