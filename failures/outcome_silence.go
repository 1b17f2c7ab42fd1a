package failures

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/triage"
)

// A consumer without Holdfast reports nothing, so the copies of a finished replay would stay without a result. This
// file watches such a replay. If its copies have left their queues, and none has failed again in time, it sets
// [Progress].Quiet. Start with [outcomeTracker.watchSilence].

const (
	watchedPlans    = 20              // how many of the latest plans a server watches
	silenceInterval = 2 * time.Second // how often it checks them
)

// emptyAt returns the value of EmptyAt for a new poll, given that of the previous one.
func (s *Sighting) emptyAt(previous time.Time) time.Time {
	if s.Trouble == "" && s.Consumers == 0 && s.Ready == 0 {
		return s.At
	}
	return previous
}

// observed describes a polled target for package outcome, which decides what silence means.
func (p trialView) observed(target Target) outcome.Target {
	seen := target.Seen
	return outcome.Target{
		Queue: target.Queue, At: seen.At, Trouble: seen.Trouble, Consumers: seen.Consumers, Ready: seen.Ready, EmptyAt: seen.EmptyAt,
		ReportsOutcomes: target.Ours, OnlyHoldfastReads: seen.Detour, Unsettled: seen.Rules.Unsettled,
		Expires: seen.rules().TTL != nil || p.Expiration != "" && p.Expiration != triage.ExpirationDrop,
	}
}

// mayBeRequeued reports whether a target of the trial has no consumer, and may have ready messages. A worker may then
// have died with a copy, which waits in the queue again.
func (p trialView) mayBeRequeued(t *tx) bool {
	for i, target := range withQueueStatus(t, p.Targets) {
		if p.Trial.Targets[i] && target.Seen.Consumers == 0 && target.Seen.Ready != 0 {
			return true
		}
	}
	return false
}

// undrainedFailureQueue returns a parked or dead-letter queue in which a failed copy would go unnoticed, because no
// server takes its messages now. It returns "" if there is none.
func (p trialView) undrainedFailureQueue(t *tx) string {
	for _, place := range loadDrainedQueues(t) {
		if p.Places[place.id] && (!place.Drained || place.Trouble != "") {
			return place.Queue
		}
	}
	return ""
}

// awaitsSilence reports whether a replay has recently finished, and has copies on which nobody is going to report. It
// is false if the copies were edited or redirected: their failure may not be recognised, so silence proves nothing.
func (p trialView) awaitsSilence(now time.Time) bool {
	reports := p.Fates[Done]+p.Fates[Retrying] > 0 || slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Ours })
	changed := p.edits() || p.redirects()
	recent := p.Stage == Finished && now.Sub(p.ChangedAt) < 2*outcome.Timeout
	return recent && p.applies() && !p.Quiet && p.Fates[Sent]+p.Fates[NoNews] > 0 && !reports && !changed
}

// redirects reports whether the plan sends any message to another queue than the one in which it has failed.
func (p *planRecord) redirects() bool {
	return p.Queue != "" && !maps.Equal(p.Sources, map[string]bool{p.Queue: true})
}

// silenceWatch is the wait for failures after one finished replay. It is not stored, because the wait must begin anew
// after a restart.
type silenceWatch struct {
	outcome.Silence
	emptyAt map[string]time.Time // [Sighting].EmptyAt, by target queue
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
			elsewhere := slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Broker != o.Name })
			return elsewhere || !p.trial().awaitsSilence(t.Now) || p.trial().undrainedFailureQueue(t) != ""
		})
		return nil
	})
	earlier := o.silences
	o.silences = map[int64]*silenceWatch{}
	for _, p := range plans {
		watch := earlier[p.ID]
		if watch == nil {
			watch = &silenceWatch{outcome.Silence{SentAt: time.Now(), TimeToFail: p.Patience}, map[string]time.Time{}}
		}
		o.silences[p.ID] = watch
		if o.pollSilence(ctx, p, watch) {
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

// markQuiet sets [Progress].Quiet, unless failed copies may be among the messages that are not grouped yet, or among a
// target's new failures.
func (o *outcomeTracker) markQuiet(ctx context.Context, id int64) error {
	return o.store.db.write(ctx, "recording the silence after a plan", func(t *tx) error {
		p, err := findPlan(t, id)
		if err != nil || !p.trial().awaitsSilence(t.Now) || !oldestUnread(t).IsZero() {
			return err
		}
		if _, n := p.trial().unexplainedFailures(t, p.MadeAt); n == 0 {
			p.Quiet = true
			p.save(t)
		}
		return nil
	})
}
