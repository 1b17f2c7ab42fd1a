package failures

import (
	"context"
	"time"
)

// NotifyNow runs the server's notifier once. With later, the pause between digests has ended.
func (s *Server) NotifyNow(ctx context.Context, later bool) error {
	sender := s.senders[1]
	for receiver := range sender.receivers {
		if !later {
			break
		}
		if err := sender.update(ctx, receiver, func(r *notificationRecord, _ time.Time) { r.NextAt = time.Time{} }); err != nil {
			return err
		}
	}
	return sender.send(ctx)
}
