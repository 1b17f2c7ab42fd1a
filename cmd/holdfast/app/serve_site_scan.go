package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// firstScanRetry is the pause after a scan that has failed. It doubles with each further failure in a row, up to the
// usual interval.
const firstScanRetry = time.Second

// scanLoop lists and counts a broker's failure queues at intervals, until ctx ends. After each scan, it tells the
// server which queues the configuration's patterns match, so that the server moves their messages into the failure
// store. It also records in the store how many failed messages remain on the broker.
func (s *Site) scanLoop(ctx context.Context, b *siteBroker) {
	// The recorder writes the counts of the queues that stay on the broker into the store, as small records (memos).
	recorder := untakenRecorder{memos: s.Service.store.Memos, broker: b.ServedBroker}
	retry := firstScanRetry
	for {
		catalog := b.guard.newCatalog()
		before := b.finder.current()
		found := b.finder.scan(ctx, catalog, b.monitor.cfg.Timeout)
		bindCtx, cancel := context.WithTimeout(ctx, b.monitor.cfg.Timeout)
		b.guard.useCatalog(catalog) // the guard checks each queue before its messages are moved
		if ctx.Err() == nil {
			s.logChanges(b, before, found)
			s.Server.SetFoundQueues(b.Name, found.matchedNames())
			s.bindReceipts(bindCtx, b, found.namespaces)
		}
		cancel()
		pause := b.monitor.cfg.Every
		switch {
		case catalog.CostlyList: // each request is paid for, so there are no early retries
			pause = max(pause, minCostlyScanInterval)
		case len(b.troubles()) > 0:
			pause = min(pause, retry)
			retry = 2 * pause
		default:
			retry = firstScanRetry
		}
		next := time.Now().Add(pause)
		longestInterval := pause + b.monitor.cfg.Timeout // from this scan to the end of the next
		recorder.recordWithRetries(ctx, found, longestInterval, next)
		b.recountUntil(ctx, next)
		if !wait.Sleep(ctx, time.Until(next)) || ctx.Err() != nil {
			return
		}
	}
}

// recountUntil counts the failure queues again during a long pause between two scans. That matters on SQS, where only
// new dead letters show that a service fails, and where counting is cheap although listing is not.
func (b *siteBroker) recountUntil(ctx context.Context, end time.Time) {
	_, countsCheaply := b.finder.driver.(optional.TotalsCounter)
	pause := max(b.monitor.cfg.Every, queueWatchInterval)
	for countsCheaply && time.Until(end) > pause && wait.Sleep(ctx, pause) {
		b.finder.recount(ctx, b.monitor.cfg.Timeout)
	}
}

// logChanges logs the queues that the patterns have begun or ceased to match, and the first of a series of failed
// scans.
func (s *Site) logChanges(b *siteBroker, before, now *foundQueues) {
	for _, queue := range now.matchedNames() {
		if _, known := before.matched[queue]; !known {
			s.logger.Info("holdfast: taking messages out of a queue that a pattern matches", "broker", b.Name, "queue", queue)
		}
	}
	for _, queue := range before.matchedNames() {
		if _, kept := now.matched[queue]; !kept {
			s.logger.Info("holdfast: leaving a queue that is gone or in use", "broker", b.Name, "queue", queue)
		}
	}
	hadFailed := before.err != nil && !errors.Is(before.err, errNotScanned)
	if now.err != nil && !hadFailed && b.HasPatterns() {
		s.logger.Error("holdfast: new queues may not be found", "broker", b.Name, "error", now.err)
	}
}

// bindReceipts lets the consumers of other namespaces reach serve's receipt queue, on which they report the outcome of
// replayed messages. A namespace is the prefix of the names that a set of consumers shares. Only RabbitMQ needs this: a
// parked queue's name has no such prefix there, so serve may take and replay the messages of consumers in any
// namespace.
func (s *Site) bindReceipts(ctx context.Context, b *siteBroker, namespaces []string) {
	driver, isRabbitMQ := b.guard.broker.(*rabbitmq.Broker)
	b.boundNamespaces = slices.DeleteFunc(b.boundNamespaces, func(bound string) bool { return !slices.Contains(namespaces, bound) })
	receiptQueue := sync.OnceValues(func() (string, error) { return s.Service.receiptQueue(ctx) })
	var errs error
	for _, namespace := range namespaces {
		if !isRabbitMQ || slices.Contains(b.boundNamespaces, namespace) {
			continue
		}
		queue, err := receiptQueue()
		if err == nil {
			err = driver.CollectFrom(ctx, queue, namespace)
		}
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("collecting receipts of the namespace %s on %s: %w", namespace, b.Name, err))
			continue
		}
		b.boundNamespaces = append(b.boundNamespaces, namespace)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// Log the first of a series of failures. At the start, the server may not have created or migrated the store yet.
	storeIsNotReady := errors.Is(errs, failures.ErrNoStore) || errors.Is(errs, failuredb.ErrNotMigrated)
	if errs != nil && b.receiptErr == nil && !storeIsNotReady {
		s.logger.Error("holdfast: replays to some queues get no receipts", "error", errs)
	}
	b.receiptErr = errs
}

// receiptQueue returns the configured name of the receipt queue, or else the one that the store has chosen.
func (svc *StoreService) receiptQueue(ctx context.Context) (string, error) {
	if svc.Config.ReceiptQueue != "" {
		return svc.Config.ReceiptQueue, nil
	}
	return svc.store.ReceiptQueue(ctx) // the store calls its receipt queue a box
}

// troubles returns what fails in the broker's scans: the list that its patterns need, or the binding of receipts.
func (b *siteBroker) troubles() (all []failures.TaskError) {
	if found := b.finder.current(); found.listFailedEntirely && b.HasPatterns() {
		all = append(all, failures.TaskError{Broker: b.Name, Err: fmt.Errorf("finding the queues of %s: %w", b.Name, found.err)})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.receiptErr != nil {
		all = append(all, failures.TaskError{Broker: b.Name, Err: b.receiptErr})
	}
	return all
}
