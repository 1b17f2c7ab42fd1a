package failures

import "context"

// ContinueDespiteFailures lets a stopped replay send the rest of its messages, however many fail again. If it is paused
// or stops later, [Plans.Start] begins a trial as usual.
func (ps Plans) ContinueDespiteFailures(ctx context.Context, id int64, by Act) error {
	return ps.change(ctx, id, by, "ignore the failures of", []Stage{Stopped}, func(t *tx, p *planRecord) error {
		if !p.trial().applies() {
			return errorf(ErrConflict, "plan %d has no trial, so failures do not stop it: start it as usual", id)
		}
		p.Starter = by.By
		p.Trial.Waived = true
		p.RoomChecked = false
		p.Retry = nil
		if loadPolicy(t).Approval { // the earlier approval was for a replay that stops
			p.Approver = ""
			p.enterStage(t, Asked, by, "needs approval to continue despite failures")
			p.Note = "it will continue despite failures, without a trial"
			return nil
		}
		p.enterStage(t, Running, by, "continued despite failures")
		return nil
	})
}

// countNewer counts the matches that have arrived since the plan was made, without its own copies that failed again.
func (p *planRecord) countNewer(t *tx, s *messageSearch) Count {
	s.after = max(s.after, p.Newest)
	own := *s
	newer := s.count(t)
	if newer.N == 0 || p.Fates[FailedAgain] == 0 {
		return newer
	}
	copies := descending(queryColumn[int64](t, `SELECT again FROM {items} WHERE plan_id = $1 AND again > $2`, p.ID, s.after))
	for matches := own.take(t, int(newer.N)); len(matches) > 0; matches = matches[1:] {
		for len(copies) > 0 && copies[0] > matches[0] {
			copies = copies[1:]
		}
		if len(copies) > 0 && copies[0] == matches[0] {
			newer.N--
		}
	}
	return newer
}
