package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
)

const (
	removalsRemedy  = "change the policy's pattern so that it leaves out Holdfast's queues"
	removalsUnknown = "cannot tell whether a policy deletes parked messages: set HOLDFAST_MANAGEMENT, or run holdfast doctor --queue"
)

// findRemovals asks the management API, since AMQP does not show policies. Other brokers' drivers warn by themselves.
func (r *root) findRemovals(ctx context.Context, f *managementFlags, queues []string) ([]string, error) {
	at := r.urlFrom(r.url, brokerVariables)
	if app.VHostOf(at) == "" || r.FindRemovals == nil || len(queues) == 0 {
		return nil, nil
	}
	url, vhost, err := f.address(r, at)
	if err != nil {
		return nil, err
	}
	wait := guessedWait
	if r.urlFrom(f.url, managementVariables) != "" {
		wait = namedWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	found, err := r.FindRemovals(ctx, url, vhost, queues)
	return describeRemovals(found), err
}

// describeRemovals writes one sentence for each rule, because one policy may cover hundreds of queues.
func describeRemovals(byQueue map[string]string) (sentences []string) {
	const named = 3
	byRule := map[string][]string{}
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		byRule[byQueue[queue]] = append(byRule[byQueue[queue]], queue)
	}
	delete(byRule, "")
	for _, when := range slices.Sorted(maps.Keys(byRule)) {
		queues := byRule[when]
		names := strings.Join(queues[:min(len(queues), named)], ", ")
		if len(queues) > named {
			names += fmt.Sprintf(" and %d more", len(queues)-named)
		}
		sentences = append(sentences, "RabbitMQ removes messages from "+names+" "+when)
	}
	return sentences
}

func (c *consumeConfig) places(b broker.Places) (places []string) {
	for _, q := range c.queues {
		parked, _ := b.ParkedPlace(q.name)
		places = append(places, parked, b.HoldPlace(q.name))
	}
	return places
}

// checkRemovals is for consume --check.
func (r *root) checkRemovals(ctx context.Context, places []string) (all error) {
	found, err := r.findRemovals(ctx, &managementFlags{}, places)
	if err != nil {
		r.warn("%s (%v)", removalsUnknown, err)
	}
	for _, sentence := range found {
		all = errors.Join(all, usagef("%s: %s", sentence, removalsRemedy))
	}
	return all
}

// logRemovals works in the background, so that a slow management API delays no message.
func (r *root) logRemovals(ctx context.Context, places []string, logger *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		found, err := r.findRemovals(ctx, &managementFlags{}, places)
		if err != nil && ctx.Err() == nil {
			logger.Info("holdfast: "+removalsUnknown, "why", err)
		}
		for _, sentence := range found {
			logger.Warn("holdfast: parked or held messages can be lost", "why", sentence, "remedy", removalsRemedy)
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

// warnOfRemovals includes empty queues: the broker may have emptied them.
func (l *listing) warnOfRemovals(ctx context.Context, spots []spot) {
	known := map[string]string{}
	var others []string
	for _, s := range spots {
		if known[s.Queue] = s.found.Removals; s.found.Role == "" {
			others = append(others, s.Queue)
		}
	}
	found, _ := l.findRemovals(ctx, &l.place.management, others) // named queues can be listed without the API
	for _, sentence := range append(describeRemovals(known), found...) {
		l.warn("%s", sentence)
	}
}
