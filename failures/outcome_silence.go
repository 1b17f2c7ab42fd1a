package failures

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// A consumer without Holdfast reports nothing, so the copies of a finished replay would stay without a result. This
// section watches such a replay. If its copies have left their queues, and none has failed again in time, it sets
// [Progress].Quiet. Start with [outcomeTracker.watchSilence].

const (
	watchedPlans    = 20              // how many of the latest plans a server watches
	silenceInterval = 2 * time.Second // how often it checks them
)

// awaitsSilence reports whether a replay has recently finished, and has copies on which nobody is going to report. It
// is false if the copies were edited or redirected: their failure may not be recognised, so silence proves nothing.
func (p trialView) awaitsSilence(now time.Time) bool {
	finishedRecently := p.Stage == Finished && now.Sub(p.ChangedAt) < 2*outcome.Timeout
	hasTrial := p.applies()
	if !finishedRecently || !hasTrial || p.Quiet {
		return false
	}
	if p.edits() || p.redirects() {
		return false
	}
	gotReports := p.Fates[Done]+p.Fates[Retrying] > 0
	usesHoldfast := func(t Target) bool { return t.Ours }
	expectsReports := gotReports || slices.ContainsFunc(p.Targets, usesHoldfast)
	return p.Fates[Sent]+p.Fates[NoNews] > 0 && !expectsReports
}

// silenceWatch is the wait for failures after one finished replay. It is not stored, because the wait must begin anew
// after a restart.
type silenceWatch struct {
	outcome.Silence
	emptyAt map[string]time.Time // by target queue, when a poll last found neither messages nor consumers there
}

func latestPlans(t *tx) []*planRecord {
	return queryPlans(t, `ORDER BY id DESC LIMIT $1`, watchedPlans)
}

// watchSilence sets [Progress].Quiet for the finished replays to this broker whose copies have not failed again in
// time.
func (o *outcomeTracker) watchSilence(ctx context.Context) error {
	var plans []*planRecord
	err := o.store.db.read(ctx, "looking for finished plans", func(t *tx) error {
		plans = slices.DeleteFunc(latestPlans(t), func(p *planRecord) bool {
			usesOtherBroker := slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Broker != o.Name })
			if usesOtherBroker || !p.trial().awaitsSilence(t.Now) {
				return true
			}
			return p.trial().undrainedFailureQueue(t) != "" // a failed copy would go unnoticed there
		})
		return nil
	})
	// Keep only the watches of the plans that still wait.
	earlier := o.silences
	o.silences = map[int64]*silenceWatch{}
	for _, p := range plans {
		watch := earlier[p.ID]
		if watch == nil {
			watch = &silenceWatch{Silence: outcome.Silence{SentAt: time.Now(), TimeToFail: p.Patience}, emptyAt: map[string]time.Time{}}
		}
		o.silences[p.ID] = watch
		if passed := o.pollSilence(ctx, p, watch); passed {
			err = errors.Join(err, o.markQuiet(ctx, p.ID))
		}
	}
	return err
}

// pollSilence polls the plan's targets and updates the watch. It reports whether the copies have had enough time to
// fail.
func (o *outcomeTracker) pollSilence(ctx context.Context, p *planRecord, watch *silenceWatch) bool {
	var observed []outcome.Target
	for i := range p.Targets {
		target := &p.Targets[i]
		target.Seen, _ = o.pollQueue(ctx, target.Queue) // Trouble has the error
		target.Seen.At = time.Now()
		target.Seen.EmptyAt = target.Seen.emptyAt(watch.emptyAt[target.Queue])
		watch.emptyAt[target.Queue] = target.Seen.EmptyAt
		observed = append(observed, p.trial().observed(*target))
	}
	return watch.Observe(time.Now(), p.Silence(), observed)
}

// markQuiet sets [Progress].Quiet, unless a copy may have failed without being recognised. That is possible while some
// messages are not grouped yet, or if a target has had unusually many new failures.
func (o *outcomeTracker) markQuiet(ctx context.Context, id int64) error {
	return o.store.db.write(ctx, "recording the silence after a plan", func(t *tx) error {
		p, err := findPlan(t, id)
		if err != nil {
			return err
		}
		if !p.trial().awaitsSilence(t.Now) || !oldestUngroupedArrival(t).IsZero() {
			return nil
		}
		if _, n := p.trial().unexplainedFailures(t, p.MadeAt); n == 0 {
			p.Quiet = true
			p.save(t)
		}
		return nil
	})
}
