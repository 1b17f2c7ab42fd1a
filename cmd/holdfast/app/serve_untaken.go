package app

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

// untakenRecorder records in the failure store how many failed messages one broker has in queues that the store does
// not take. Lists of stored messages can then warn that they are incomplete. The record is a memo, which expires unless
// it is renewed.
type untakenRecorder struct {
	memos  failures.Memos
	broker *ServedBroker
	saved  failures.Memo // the last one written
}

// recordWithRetries calls record until it succeeds or the deadline has passed, because at the first start the store's
// tables may not exist yet. It drops the error: the server reports a database that fails.
func (r *untakenRecorder) recordWithRetries(ctx context.Context, found *foundQueues, interval time.Duration, deadline time.Time) {
	for {
		err := r.record(ctx, found, interval)
		if err == nil || !time.Now().Before(deadline) || ctx.Err() != nil {
			return
		}
		wait.Sleep(ctx, time.Second)
	}
}

// record stores the result of a scan, unless the last memo says the same and will outlast the next two scans. interval
// is the longest time from one scan to the next.
func (r *untakenRecorder) record(ctx context.Context, found *foundQueues, interval time.Duration) error {
	scan := storememo.Scan{Incomplete: found.err != nil && r.broker.HasPatterns()}
	for _, q := range found.untaken {
		scan.Queues = append(scan.Queues, storememo.Queue{Queue: q.Queue, Source: q.Source, Messages: q.Messages, MayBeLive: q.MayBeLive})
	}
	value, err := json.Marshal(scan)
	if err != nil {
		return err
	}
	if string(value) == r.saved.Value && time.Until(r.saved.Until) > 2*interval {
		return nil
	}
	const renewAfter = 5 * time.Minute // until then, the test above skips an unchanged result
	memo := failures.Memo{Kind: storememo.Untaken, Key: r.broker.Name, Value: string(value), Until: time.Now().Add(2*interval + renewAfter)}
	if err := r.memos.Set(ctx, memo); err != nil {
		return err
	}
	r.saved = memo
	return nil
}
