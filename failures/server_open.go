package failures

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/store"
)

// This section is what a [Server] does before its tasks start: it waits for the database, migrates it, and records its
// own configuration there.

// open calls [Server.prepare] until that succeeds, or fails with an error that waiting cannot cure. It returns no error
// if ctx ends.
func (s *Server) open(ctx context.Context) (receiptQueue string, err error) {
	began := time.Now()
	for try := 0; ; try++ {
		receiptQueue, err = s.prepare(ctx, began)
		if ctx.Err() != nil {
			return "", nil
		}
		s.tasks.RecordResult(taskOpenStore, err)
		isTemporary := errors.Is(err, store.ErrUnreachable) || errors.Is(err, store.ErrBusy) || errors.Is(err, store.ErrFull)
		if !isTemporary {
			return receiptQueue, err
		}
		wait.Sleep(ctx, periodic.RetryDelay(try))
	}
}

// prepare makes the store ready for this server. began is when the server started to open it.
func (s *Server) prepare(ctx context.Context, began time.Time) (receiptQueue string, err error) {
	// Take no message into a damaged file: the backup that replaces it would not have them.
	if err := s.store.db.Tables.Verify(ctx); err != nil {
		return "", err
	}
	if err := s.store.Migrate(ctx); err != nil {
		return "", err
	}
	if err := s.restores.atStart(ctx, began); err != nil {
		return "", err
	}
	if s.policy != nil {
		if err := s.applyPolicy(ctx); err != nil {
			return "", err
		}
	}
	if err := s.drains.register(ctx); err != nil {
		return "", err
	}
	err = s.store.db.write(ctx, taskOpenStore.name, func(t *tx) error {
		if s.configuredReceiptQueue != "" {
			t.SaveSettingText(failuredb.SettingReceipts, s.configuredReceiptQueue)
		}
		s.saveBrokerIDs(t)
		receiptQueue = receiptQueueName(t)
		return nil
	})
	return receiptQueue, err
}

func brokerIDKey(name string) string { return failuredb.PrefixBrokerID + name }

func (s *Server) saveBrokerIDs(t *tx) {
	for name, b := range s.brokers {
		if b.ID != "" {
			t.SaveSettingText(brokerIDKey(name), b.ID)
		}
	}
}

// ReceiptQueue returns the name of this store's receipt queue: see [broker.Collector]. You need it to remove a store's traces
// from a broker.
func (s *Store) ReceiptQueue(ctx context.Context) (name string, err error) {
	err = s.db.write(ctx, "naming the box", func(t *tx) error {
		name = receiptQueueName(t)
		return nil
	})
	return name, err
}

// receiptQueueName returns the stored name of the receipt queue. If there is none, it stores a random one, so t must be
// a write.
func receiptQueueName(t *tx) string {
	name := t.SettingText(failuredb.SettingReceipts)
	if name == "" {
		name = randomToken()
		t.SaveSettingText(failuredb.SettingReceipts, name)
	}
	return name
}
