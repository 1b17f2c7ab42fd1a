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

// isAddress reports whether a name may be an ARN or a URL.
func isAddress(q Named) bool { return strings.Contains(q.Name, ":") }

// resolveAddresses replaces the ARN or the URL of an SQS queue in b's entry by the name under which the broker lists
// it. Otherwise serve would take the two for different queues, and count the messages twice. An address that cannot be
// looked up stays, and still works.
func (svc *StoreService) resolveAddresses(ctx context.Context, b *ServedBroker, driver Broker) {
	_, canResolve := driver.(resolve.Driver)
	if !canResolve || b.takesNothing || !slices.ContainsFunc(slices.Concat(b.Queues, b.DeadLetters), isAddress) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, addressLookupTimeout)
	defer cancel()
	status, _, err := svc.statusBeforeStart(ctx)
	// If the store does not answer, all addresses stay, because it may know a queue by its address.
	if err == nil || errors.Is(err, failures.ErrNoStore) {
		b.replaceAddresses(ctx, driver, status.Places)
	}
}

// replaceAddresses does the work of resolveAddresses. drained are the queues from which the failure store has taken
// messages before. A queue that the store knows by its address keeps that address. A second name would split its stored
// messages, and commands would ask which half is meant.
func (b *ServedBroker) replaceAddresses(ctx context.Context, driver Broker, drained []failures.Place) {
	resolved := map[string]string{} // each is looked up once, so that the three lists agree even if a lookup fails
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
	b.Queues = withResolvedNames(ctx, b.Queues, replace)
	b.DeadLetters = withResolvedNames(ctx, b.DeadLetters, replace)
	b.Unchecked = withResolvedNames(ctx, b.Unchecked, replace)
}
