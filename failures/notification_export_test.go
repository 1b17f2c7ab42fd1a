package failures

import (
	"context"
	"time"
)

// NotifyAt looks for incidents and announces them once, as if that much time had passed.
func (s *Server) NotifyAt(ctx context.Context, ahead time.Duration) error {
	s.incidents.clock = func(t *tx) time.Time { return t.Now.Add(ahead) }
	if err := s.incidents.watchQueues(ctx); err != nil {
		return err
	}
	return s.incidents.announce(ctx)
}

// LeaveMemoOf leaves what a mirror that was killed has recorded of a plan.
func (s *Store) LeaveMemoOf(ctx context.Context, p InterruptedPlan) error {
	return s.db.write(ctx, "a test", func(t *tx) error {
		planMemo{InterruptedPlan: p}.save(t)
		return nil
	})
}

// EndWithoutNews leaves the messages of a plan as if nobody had reported on their copies.
func (s *Store) EndWithoutNews(ctx context.Context, plan int64, quiet bool) error {
	return s.changePlanRecord(ctx, plan, func(t *tx, p *planRecord) {
		changeState(t, loadStates(t, queryColumn[int64](t, `SELECT seq FROM {states} WHERE plan_id = $1`, plan)), NoNews, p)
		p.Quiet = quiet
	})
}

// GiveUpOnOne leaves a plan as if a message had had all its tries.
func (s *Store) GiveUpOnOne(ctx context.Context, plan int64) error {
	return s.changePlanRecord(ctx, plan, func(t *tx, p *planRecord) {
		p.Followed.GaveUp++
		p.Followed.GaveUpAt = t.Now
	})
}

func (s *Store) changePlanRecord(ctx context.Context, id int64, change func(*tx, *planRecord)) error {
	return s.db.write(ctx, "changing a plan", func(t *tx) error {
		p, err := findPlan(t, id)
		if err == nil {
			change(t, p)
			p.save(t)
		}
		return err
	})
}

// LeaveSent leaves a plan as if its copies were on their way, or had been taken quietly.
func (s *Store) LeaveSent(ctx context.Context, plan int64, quiet bool) error {
	return s.changePlanRecord(ctx, plan, func(t *tx, p *planRecord) {
		changeState(t, loadStates(t, queryColumn[int64](t, `SELECT seq FROM {states} WHERE plan_id = $1`, plan)), Sent, p)
		p.Quiet = quiet
	})
}

// CheckWritesAt lets the heartbeat end with err, and runs the alarm for failed writes once.
func (s *Server) CheckWritesAt(ctx context.Context, now time.Time, err error) {
	s.tasks.RecordResult(taskOpenStore, nil)
	s.tasks.RecordResult(taskHeartbeat, err)
	s.checkWrites(ctx, now)
}

// CheckWritesWhileOpeningAt runs that alarm for a server that has not tried its database yet.
func (s *Server) CheckWritesWhileOpeningAt(ctx context.Context, now time.Time) {
	s.checkWrites(ctx, now)
}

// OpenKinds returns the kind that the stored incident of each queue has now.
func (s *Store) OpenKinds(ctx context.Context) (map[string]string, error) {
	kinds := map[string]string{}
	err := s.db.read(ctx, "reading incidents", func(t *tx) error {
		for _, e := range loadIncidents(t).Open {
			if e.OfConsumer() {
				kinds[e.Where()] = e.Kind
			}
		}
		return nil
	})
	return kinds, err
}
