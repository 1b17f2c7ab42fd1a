package failures

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file lets a replay wait until the fix is deployed, which is when the consumers of its queues run a new release.
// A server polls their releases where the broker shows them ([planScheduler.watchReleases]). Otherwise a deploy
// announces its release ([Plans.AnnounceRelease]).

// StartAfterRelease starts a replay when the consumers of all its queues run a new release. Until then it is [Paused].
// If its trial fails with the same error, it waits for another release, for up to 30 days. If the [Policy] demands an
// approval, that comes first.
func (ps Plans) StartAfterRelease(ctx context.Context, id int64, by Act) error {
	return ps.change(ctx, id, by, "schedule", []Stage{Ready, Paused, Stopped}, func(t *tx, p *planRecord) error {
		if t.mirrored() || p.Kind != Replay {
			return errorf(ErrConflict, "only a replay in the store of holdfast serve can wait for a release")
		}
		if err := p.held().checkSchedule(); err != nil {
			return err
		}
		p.Retry = nil
		p.retries().retryAfterEachRelease(t)
		const afterRelease = true
		p.retries().schedule(t, afterRelease, by)
		return nil
	})
}

// retryAfterEachRelease gives the plan a [Retry] for further releases, if it has none and can keep trying.
func (p retrySchedule) retryAfterEachRelease(t *tx) {
	if p.Retry == nil && p.whyImpossible(t) == "" {
		options := RetryOptions{For: maxRetryPeriod, Tries: defaultTries, AfterRelease: true}
		p.Retry = &Retry{RetryOptions: options, Until: t.Now.Add(maxRetryPeriod)}
	}
}

// awaitAnotherRelease makes the plan wait again after a failed trial. All releases that it has seen now count as old.
func (p retrySchedule) awaitAnotherRelease() {
	p.AwaitsRelease = true
	p.Note = "release " + p.Release + " fails in the same way, so it is scheduled for the next one"
	for i := range p.Releases {
		watch := &p.Releases[i]
		old := slices.Concat(watch.Old, watch.Running, []string{watch.Announced, p.Targets[i].FailedIn})
		slices.Sort(old)
		watch.Old = slices.Compact(old)
		watch.Announced = ""
	}
}

// PausedForRelease reports whether a release is all that the plan waits for. Its Note has the details.
func (p *Plan) PausedForRelease() bool { return p.AwaitsRelease && p.Stage == Paused }

// AnnounceRelease reports that a release of a queue's consumer is deployed, to the plans that wait for one. It returns
// for how many plans that release is new. They keep waiting while a server sees a consumer with an old release.
// An empty Broker means each broker on which the caller may see the queue.
func (ps Plans) AnnounceRelease(ctx context.Context, in Source, release string, by Act) (plans int64, err error) {
	if in.Queue == "" || strings.TrimSpace(release) == "" || release != sanitize(release, maxName) {
		return 0, errorf(ErrInvalid, "name a queue, and a release of at most %d bytes", maxName)
	}
	err = by.transact(ctx, ps.db, "announcing a release", func(t *tx) error {
		plans = 0
		spellings := t.queueNames()
		isNamedQueue := func(s Source) bool {
			return spellings.Means(s.Broker, in.Queue, s.Queue) && oneOf(in.Broker, "", s.Broker) && t.scope.has(s)
		}
		isInScopeOnBrokerOf := func(p Place) bool { return isNamedQueue(Source{p.Broker, spellings.Queue(p.Broker, in.Queue)}) }
		// Without a broker, the queue need be in the caller's scope on just one.
		if !t.scope.has(in) && !slices.ContainsFunc(loadDrainedQueues(t), isInScopeOnBrokerOf) {
			return errNotYours(in.Queue)
		}
		for _, p := range openPlans(t) {
			if !p.AwaitsRelease {
				continue
			}
			if isNew := p.retries().announce(isNamedQueue, release); isNew {
				plans++
				by.audit(t, Event{Action: "release announced", Plan: p.ID, Detail: release + " for " + in.Queue})
				p.save(t)
			}
		}
		return nil
	})
	return plans, err
}

// announce records the release for each target that isNamedQueue accepts, unless the release is an old one there. It
// reports whether it has recorded any.
func (p retrySchedule) announce(isNamedQueue func(Source) bool, release string) (isNew bool) {
	for i, target := range p.Targets {
		watch := &p.Releases[i]
		isOld := release == target.FailedIn || slices.Contains(watch.Old, release)
		if isNamedQueue(Source{target.Broker, target.Queue}) && !isOld {
			watch.Announced = release
			isNew = true
		}
	}
	return isNew
}

// startIfReleased starts a waiting plan if each of its targets has a new release. Otherwise it says in Note what the
// plan waits for.
func (p retrySchedule) startIfReleased(t *tx) {
	var newReleases []string
	for i, watch := range p.Releases {
		release, waitsFor := watch.verdict(p.Targets[i].Queue)
		if release == "" {
			p.Note = sanitize(waitsFor, maxNote)
			return
		}
		newReleases = append(newReleases, release)
	}
	// After a failed trial, the plan must first get its failed copies back, or have something else to send.
	sentAll := p.reachedAllStored()
	copiesAreDue := p.awaitsFailedCopies() && t.Now.Sub(p.ChangedAt) < failedCopiesTimeout
	mustWait := sentAll || copiesAreDue
	if p.Retry != nil && mustWait {
		p.Note = "needs the result of its last trial"
		return
	}
	slices.Sort(newReleases)
	p.AwaitsRelease = false
	p.Release = sanitize(strings.Join(slices.Compact(newReleases), ", "), maxName)
	p.start(t, systemActf("release %s is deployed", p.Release), "started")
}

// releaseWatch is what a waiting plan knows about the releases that consume one of its targets. It is stored with the
// plan.
type releaseWatch struct {
	Old       []string // the releases that do not count as the fix; nil before the first poll
	Running   []string // at the last successful poll; "" is a consumer that names no release
	Announced string   // from [Plans.AnnounceRelease]
	Trouble   string   // the error of the last poll, in brackets, for the plan's Note
}

// observe records the result of a poll. The first successful one also decides which releases are old. failedIn is the
// release in which the messages have failed.
func (w *releaseWatch) observe(running []string, err error, failedIn string) {
	w.Trouble = ""
	if err != nil { // Running stays, because an old release is not gone just because nobody can see it
		w.Trouble = " (" + sanitize(err.Error(), maxName) + ")"
		return
	}
	w.Running = nil
	for _, release := range running {
		if release == UnknownRelease {
			release = ""
		}
		w.Running = append(w.Running, sanitize(release, maxName))
	}
	slices.Sort(w.Running)
	w.Running = slices.Compact(w.Running)
	if w.Old != nil {
		return
	}
	// If the release in which the messages failed still runs, a different release beside it is being rolled out, and
	// counts as new. Otherwise all the running releases count as old, except one that was announced.
	w.Old = []string{failedIn}
	if !slices.Contains(w.Running, failedIn) {
		w.Old = slices.DeleteFunc(append(w.Old, w.Running...), func(r string) bool { return r == w.Announced })
	}
}

// verdict returns the new release that consumes the queue. If there is none yet, waitsFor explains that to a person.
func (w *releaseWatch) verdict(queue string) (release, waitsFor string) {
	for _, r := range w.Running {
		if r != "" && slices.Contains(w.Old, r) {
			return "", fmt.Sprintf("starts once a new release has replaced %s on all consumers of %s%s", r, queue, w.Trouble)
		}
	}
	switch {
	case w.Announced != "":
		return w.Announced, ""
	case len(w.Running) > 0 && !slices.Contains(w.Running, ""):
		return w.Running[0], ""
	}
	return "", fmt.Sprintf("is scheduled for a release, but cannot see which one consumes %s%s. After the deploy, run: holdfast plan deployed QUEUE RELEASE", queue, w.Trouble)
}

// watchReleases is a server's periodic task for the plans that wait, for a release or for their next trial.
func (s *planScheduler) watchReleases(ctx context.Context) error {
	var open []*planRecord
	err := s.db.read(ctx, "looking for scheduled plans", func(t *tx) error {
		open = openPlans(t)
		return nil
	})
	for _, p := range open {
		if p.Retry != nil && p.Waits() {
			err = errors.Join(err, s.updateWaitingPlan(ctx, p.ID))
		}
		if p.AwaitsRelease && s.hasBrokersOf(p) {
			err = errors.Join(err, s.pollReleases(ctx, p))
		}
	}
	return err
}

// pollReleases asks the brokers which releases consume a plan's targets, and starts the plan if they are new. It reads
// the plan again after the polls, because it may have changed meanwhile.
func (s *planScheduler) pollReleases(ctx context.Context, polled *planRecord) error {
	polling, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	running := make([][]string, len(polled.Targets))
	errs := make([]error, len(polled.Targets))
	for i, target := range polled.Targets {
		if poll := s.brokers[target.Broker].Releases; poll != nil {
			running[i], errs[i] = poll(polling, target.Queue)
		}
	}
	return s.db.write(ctx, "recording releases", func(t *tx) error {
		p, err := findPlan(t, polled.ID)
		if err != nil || !p.AwaitsRelease {
			return err
		}
		before := t.EncodeRecord(p)
		for i, target := range polled.Targets {
			p.Releases[i].observe(running[i], errs[i], target.FailedIn)
		}
		if p.Stage == Paused {
			p.retries().startIfReleased(t)
		}
		if t.EncodeRecord(p) != before {
			p.save(t)
		}
		return nil
	})
}
