package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// These rules are for a queue whose consumers finish messages, but too slowly.

// longWait is how long a backlog may take to clear, or may have grown, before a short watch remarks on it.
const longWait = 10 * time.Minute

// fallingBehind returns the finding for a backlog that moves, and has reached the max wait.
func (r *stateRules) fallingBehind(p queuePart) finding {
	f := finding{state: FallingBehind, kind: incident.FallingBehind, problem: Slow, since: p.since(), due: r.timer.isLate(), mayBeNormal: true}
	f.reason = "It has " + r.status.backlogText() + r.status.oldestWaitSentence() + ", and the limit is " + formatWait(r.timer.limit)
	f.hasFigures = true
	f.advice = r.adviseOnPace()

	// The timer counts less than the whole wait while a burst is being worked off.
	isShrinkingBurst := p.DrainedAt > 0 && r.timer.lateness(p) < p.wait(r.track.Waits.CountedAt)
	if !f.due && isShrinkingBurst {
		f.remark = "A burst that shrinks may take " + formatWait(maxDrainTime)
		f.reason += ". " + f.remark
	}
	return f
}

// suspectedPace is for a backlog that grows, is old, or would take long to clear, before it has reached the max wait.
func (r *stateRules) suspectedPace() finding {
	sum, sample := r.sumOfSteps(), r.track.sample()
	toClear := r.timeToClear()
	f := finding{problem: Slow, advice: r.adviseOnPace(), steps: r.warnOfRetention(toClear)}
	mayExpire := sample.Setup.Retention > 0 && toClear > sample.Setup.Retention/4*3
	switch {
	case r.grows():
		f.reason = fmt.Sprintf("It gets messages faster than its consumers finish them: it has %s, %s more than %v ago",
			r.status.backlogText(), textfmt.Number(sum.Grown), sum.Took.Round(time.Second))
		f.grows, f.certainty = toClear >= longWait, certainIf(Likely, sample.Past.GrowingFor >= longWait)
		f.alike = "a burst looks the same, for 10 minutes"
		if toClear > 0 {
			f.evidence = []string{fmt.Sprintf("its consumers acknowledged %d in that time: at this pace the backlog takes %s", sum.Done, textfmt.Age(toClear))}
		}
	case toClear > longWait && r.status.Backlog >= minFailures || mayExpire:
		f.reason = "It drains slowly: at this pace, the backlog would take about " + textfmt.Age(toClear)
	case sample.Past.OldestAge > longWait && sum.Grown >= 0 && r.status.Ready > 0:
		f.reason = "Its consumers finish messages, but do not catch up: the oldest has waited for " + textfmt.Age(sample.Past.OldestAge)
	case r.fillsSharedLimit():
		f.reason = "It is at its limit of unacknowledged messages, so the broker delivers no new message until one of those is acknowledged"
	case r.consumersHaveBacklog() && min(sample.Unsettled, sample.Unsettled-sum.Taken) >= sum.Done+minFailures:
		f.reason = "Its consumers have taken all waiting messages, so a further consumer would get none of them"
	default:
		return finding{}
	}
	return f
}

// timeToClear is how long the consumers would need at their present pace, if no more messages came. It is 0 if that is
// not known.
func (r *stateRules) timeToClear() time.Duration {
	sum := r.sumOfSteps()
	done := sum.Done
	if !r.seesSuccesses() {
		wavers := slices.ContainsFunc(r.track.Progress.Steps, func(s step) bool { return s.Grown > 0 })
		if done = -sum.Grown; wavers && done < minSignificant {
			return 0
		}
	}
	if done <= 0 {
		return 0
	}
	const year = 365 * 24 * time.Hour
	return time.Duration(min(float64(sum.Took)*float64(r.status.Backlog)/float64(done), float64(year)))
}

// grows reports whether the backlog is higher in each third of the recent samples than in the one before. That rules out
// a burst, and a backlog that falls only at each commit. Fewer samples must show a larger growth.
func (r *stateRules) grows() bool {
	grown := r.sumOfSteps().Grown
	backlogs := []int64{r.status.Backlog - grown}
	for _, s := range r.track.Progress.Steps {
		if s.Took > 0 {
			backlogs = append(backlogs, s.Backlog)
		}
	}
	third := len(backlogs) / 3
	if third == 0 {
		return grown >= minFailures
	}
	early, middle, late := backlogs[:third], backlogs[third:len(backlogs)-third], backlogs[len(backlogs)-third:]
	risesThroughout := slices.Max(middle) > slices.Max(early) && slices.Max(late) > slices.Max(middle)
	return risesThroughout && slices.Min(late) > slices.Max(early) && grown >= minSignificant
}

// consumersHaveBacklog reports whether most of the backlog is in the prefetch of consumers, where new ones cannot get it.
func (r *stateRules) consumersHaveBacklog() bool {
	sample := r.track.sample()
	return sample.Setup.Limit.Known() && !sample.Setup.LimitIsShared && !sample.Setup.IsSingleActive && sample.Unsettled > r.status.Ready
}

// adviseOnPace advises more consumers only if nothing in the numbers rules out that they help.
func (r *stateRules) adviseOnPace() string {
	sample := r.track.sample()
	switch setup := sample.Setup; {
	case r.track.Unsuccessful.Failed > 0 && !r.hasRecentSuccess():
		return failedCallsAdvice
	case r.fillsSharedLimit():
		return fmt.Sprintf("Raise its %s of %s, which its consumers fill and share, so that more of them do not help. Or have them acknowledge sooner",
			setup.LimitName, textfmt.Number(setup.Limit.Or(0)))
	case setup.IsSingleActive:
		return "Find what slows its consumer. More consumers do not help: the queue delivers to only one at a time"
	case r.consumersHaveBacklog() && sample.Unsettled >= minFailures:
		return fmt.Sprintf("Restart its consumers with a small %s, and start more: new ones cannot get the %s that they have. Or find what slows them",
			setup.LimitName, textfmt.Amount(sample.Unsettled, "message"))
	case len(r.track.Waits.Partitions) > 0:
		return r.adviseOnPartitions()
	case !r.seesSuccesses() && r.status.Consumers == incident.Unknown:
		return "Check that its consumers work, and that there are enough: the broker counts neither"
	}
	return addConsumers
}

const addConsumers = "Add consumers, or find what slows them"

func (r *stateRules) adviseOnPartitions() string {
	const (
		minLag  = 20
		minSkew = 3 // times the average of the others, because one of two partitions nearly always has most
	)
	all, countedAt := r.track.Waits.Partitions, r.track.Waits.CountedAt
	late := slices.DeleteFunc(slices.Clone(all), func(p partition) bool { return p.wait(countedAt) < r.timer.limit/2 })
	hot := slices.MaxFunc(all, func(a, b partition) int { return cmp.Compare(a.size(), b.size()) })
	rest := r.status.Backlog - hot.size()
	switch {
	case len(all) > 1 && len(late) == 1:
		return "Only partition " + late[0].Name + " is late, so more consumers do not help. Look for a hot key, or a slow member"
	case len(all) > 1 && hot.size() >= minLag && hot.size() > rest && hot.size()*int64(len(all)-1) >= minSkew*rest:
		return "Partition " + hot.Name + " has most of the lag, so more consumers do not help. Look for a hot key, or a slow member"
	case r.status.Consumers >= int64(len(all)):
		return "Each partition has a consumer already, so find what slows them"
	}
	return addConsumers
}

// warnOfRetention returns a step if messages may expire before they are finished. toClear may be 0.
func (r *stateRules) warnOfRetention(toClear time.Duration) []string {
	retention := r.track.sample().Setup.Retention
	if retention == 0 || retention > longWait && toClear <= retention/4*3 {
		return nil
	}
	return []string{"The broker deletes a message that has waited for " + timetext.Exact(retention) + ", so some may expire first. Raise the retention."}
}
