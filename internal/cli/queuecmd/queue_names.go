package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/queuename"
	"github.com/holdfast-mq/holdfast/internal/textfmt"
)

// deadLetterSuffixes are tried without the management API.
var deadLetterSuffixes = []string{".dlq", "-dlq", "_dlq", ".DLQ", ".dead", ".error", "-error", "_error", ".failed", ".XQ"}

const routeLookupTimeout = 5 * time.Second

// withQueues is withBroker for a command whose operands name queues, or their dead-letter queues. A
// dead-letter queue is taken out of names, and works like --from.
func (f *locationFlags) withQueues(ctx context.Context, r *cmdutil.Runtime, names *[]string, do func(app.Broker) error) error {
	return f.withBroker(ctx, r, func(b app.Broker) error {
		f.from = broker.QueueName(ctx, b, f.from)
		for i, name := range *names {
			name = broker.QueueName(ctx, b, name)
			(*names)[i] = name
			source, from, err := f.resolveName(ctx, r, name)
			switch {
			case err != nil:
				return err
			case from == "":
				(*names)[i] = source
			case len(*names) > 1:
				r.Notef("%s is a dead-letter queue: name it alone, in a command of its own", from)
			case source == "":
				f.from, *names = from, nil
			default:
				r.Notef("the dead letters of %s are in %s", source, from)
				f.from = from
			}
		}
		return do(b)
	})
}

// withQueue is withQueues for one name, which becomes empty if it is that of a dead-letter queue.
func (f *locationFlags) withQueue(ctx context.Context, r *cmdutil.Runtime, name *string, do func(app.Broker) error) error {
	names := []string{*name}
	return f.withQueues(ctx, r, &names, func(b app.Broker) error {
		*name = strings.Join(names, "")
		return do(b)
	})
}

// resolveName returns the source and the dead-letter queue that name stands for. A queue that has a
// parked queue always stands for that.
func (f *locationFlags) resolveName(ctx context.Context, r *cmdutil.Runtime, name string) (source, from string, err error) {
	parked, shared := f.broker.ParkedPlace(name)
	if f.from != "" || shared || f.isStored(parked) {
		return name, "", nil
	}
	if _, err := broker.DescribeQueue(ctx, f.broker.Broker, parked); !errors.Is(err, broker.ErrMissing) {
		if err == nil {
			f.warnOfDeadLetters(ctx, r, name)
		}
		return name, "", nil
	}
	if at := strings.LastIndexAny(name, "._-"); at > 0 {
		if own, _ := f.broker.ParkedPlace(name[:at]); own == name {
			return name[:at], "", nil
		}
	}
	switch found := f.deadLetterQueuesOf(ctx, r, name); {
	case len(found) == 1:
		return name, f.preferRouteIfEmpty(ctx, r, name, found[0]), nil
	case len(found) > 1:
		return "", "", cmdutil.Usagef("%s has several dead-letter queues: choose one of %s with --from", name, strings.Join(found, ", "))
	case f.isDeadLetterQueue(ctx, r, name):
		return "", name, nil
	}
	return name, f.routedDeadLetterQueue(ctx, r, name), nil
}

// warnOfDeadLetters avoids a false all-clear from a parked queue: the broker may have taken messages to a queue of its own choice.
func (f *locationFlags) warnOfDeadLetters(ctx context.Context, r *cmdutil.Runtime, source string) {
	for _, q := range app.DeadLetterQueues(ctx, f.broker.Broker, source) {
		if depth, err := f.broker.Broker.Depth(ctx, q); err == nil && depth.Messages > 0 {
			r.Warnf("this leaves out %s in %s: for those of %s, add --from %s", textfmt.Count(depth.Messages, "dead letter"), q, source, textfmt.ShellWord(q))
		}
	}
}

// preferRouteIfEmpty avoids a false all-clear from a queue that has the right name, but no binding.
func (f *locationFlags) preferRouteIfEmpty(ctx context.Context, r *cmdutil.Runtime, source, named string) string {
	if depth, err := f.broker.Broker.Depth(ctx, named); err != nil || depth.Messages > 0 || f.isStored(named) {
		return named
	}
	return cmp.Or(f.routedDeadLetterQueue(ctx, r, source), named)
}

// routedDeadLetterQueue returns the only dead-letter queue of source, whatever its name, or "".
func (f *locationFlags) routedDeadLetterQueue(ctx context.Context, r *cmdutil.Runtime, source string) string {
	if _, err := f.broker.Broker.Depth(ctx, source); err == nil && !f.askedAPI {
		soon, cancel := context.WithTimeout(ctx, routeLookupTimeout)
		defer cancel()
		_, _ = f.listFromAPI(soon, r) // on an error, the command reports the missing parked queue
	}
	var found []string
	for q, w := range f.apiQueues {
		if slices.Contains(w.Sources, source) && f.isDeadLetterQueue(ctx, r, q) {
			found = append(found, q)
		}
	}
	if len(found) != 1 {
		return ""
	}
	return found[0]
}

func (f *locationFlags) deadLetterQueuesOf(ctx context.Context, r *cmdutil.Runtime, source string) []string {
	if found := app.DeadLetterQueues(ctx, f.broker.Broker, source); len(found) > 0 {
		return found
	}
	f.apiInfo(ctx, r, source)
	names := slices.DeleteFunc(slices.Collect(maps.Keys(f.apiQueues)), func(q string) bool { return !queuename.NamedAfter(q, source) })
	for _, suffix := range deadLetterSuffixes {
		names = append(names, source+suffix)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(q string) bool { return !f.isDeadLetterQueue(ctx, r, q) })
}

// isDeadLetterQueue is cautious, because a name such as payment.failed may be that of a work queue.
func (f *locationFlags) isDeadLetterQueue(ctx context.Context, r *cmdutil.Runtime, queue string) bool {
	if f.isStored(queue) {
		return true
	}
	if depth, err := f.broker.Broker.Depth(ctx, queue); err != nil || depth.Consumers > 0 {
		return false
	}
	return f.apiInfo(ctx, r, queue).Role == doctor.RoleDead || f.sourceByName(ctx, queue) != "" || app.ListedAsDead(ctx, f.broker.Broker, queue)
}

// sourceByName returns the existing queue after which a dead-letter queue is named, or "".
func (f *locationFlags) sourceByName(ctx context.Context, queue string) string {
	for _, suffix := range deadLetterSuffixes {
		if source, ok := strings.CutSuffix(queue, suffix); ok && source != "" {
			if _, err := f.broker.Broker.Depth(ctx, source); err == nil {
				return source
			}
		}
	}
	return ""
}

func (f *locationFlags) isStored(queue string) bool {
	for _, p := range f.broker.storeQueues(false) {
		if p.Queue == queue {
			return true
		}
	}
	return false
}

// allAreQueues reports whether the broker has each of these queues, or its parked queue. Such a name wins over a
// filter or a number that is spelled the same.
func allAreQueues(ctx context.Context, r *cmdutil.Runtime, names []string) bool {
	ctx, cancel := context.WithTimeout(ctx, optionalStoreTimeout)
	defer cancel()
	if url := r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables); strings.HasPrefix(url, "embedded:") {
		return false // opening it starts a server
	}
	return r.WithBroker(ctx, false, func(b app.Broker) error {
		for _, name := range names {
			_, err := broker.DescribeQueue(ctx, b, name)
			if parked, shared := b.ParkedPlace(name); errors.Is(err, broker.ErrMissing) && !shared {
				_, err = broker.DescribeQueue(ctx, b, parked)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}) == nil
}
