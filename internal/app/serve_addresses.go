package app

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// addressLookupTimeout keeps a broker or a database that is down from delaying the start of serve for long.
const addressLookupTimeout = 10 * time.Second

func isAddress(q Named) bool { return strings.Contains(q.Name, ":") }

// resolveAddresses replaces the ARN or the URL of an SQS queue by the name under which the broker lists it. Otherwise
// serve would take it for two queues, and count its messages twice. An address that cannot be looked up still works.
func (k *StoreService) resolveAddresses(ctx context.Context, b *ServedBroker, driver Broker) {
	_, looksUp := driver.(resolve.Driver)
	if !looksUp || b.takesNothing || !slices.ContainsFunc(slices.Concat(b.Queues, b.DeadLetters), isAddress) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, addressLookupTimeout)
	defer cancel()
	var status failures.Status
	store, err := k.Store(ctx)
	if err == nil {
		status, err = store.Status(ctx)
	}
	if err == nil || errors.Is(err, failures.ErrNoStore) {
		b.replaceAddresses(ctx, driver, status.Places)
	}
}

// replaceAddresses keeps an address under which the store has already drained a queue. A second name would split that
// queue's stored messages, and commands would ask which half is meant.
func (b *ServedBroker) replaceAddresses(ctx context.Context, driver Broker, drained []failures.Place) {
	resolved := map[string]string{} // so that all settings agree, even if only some lookups fail
	replace := func(ctx context.Context, name string) (string, error) {
		parked, _ := driver.ParkedPlace(name)
		isStored := slices.ContainsFunc(drained, func(p failures.Place) bool {
			return p.Broker == b.Name && (p.Queue == name || p.Queue == parked)
		})
		if isStored || !isAddress(Named{Name: name}) {
			return name, nil
		}
		if resolved[name] == "" {
			resolved[name], _ = resolve.Queue(ctx, driver, name) // with an error, it returns the name
		}
		return resolved[name], nil
	}
	b.Queues = renamed(ctx, b.Queues, replace)
	b.DeadLetters = renamed(ctx, b.DeadLetters, replace)
	b.Unchecked = renamed(ctx, b.Unchecked, replace)
}
