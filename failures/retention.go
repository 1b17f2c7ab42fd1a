package failures

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// Retention removes a message once it has been in its state for as long as the [Policy] allows. A waiting message still
// needs a person, so it counts as expiring for some days first, and the status warns of it. Start at [Store.Prune].

const day = 24 * time.Hour

const (
	// Warning is how long before its removal a waiting message counts as expiring.
	Warning = 3 * day

	// groupRetention is how long an empty group stays: long enough to see that a failure of last year is back.
	groupRetention = 400 * day
)

// Prune removes what the policy no longer keeps, with a line in the audit log for each batch. A [Server] does this once
// an hour.
func (s *Store) Prune(ctx context.Context) error {
	var rules *storedRules
	var segments []indexSegment
	err := s.db.read(ctx, "reading the policy", func(t *tx) error {
		rules = t.rules()
		segments = loadSegments(t)
		return nil
	})
	if err != nil {
		return err
	}
	for _, state := range States() {
		if err := forEachExpiring(ctx, s.db, rules, state, 0, removeMessages); err != nil {
			return err
		}
	}
	if err := s.countExpiring(ctx, rules); err != nil {
		return err
	}
	if err := pruneHeldItems(ctx, s.db); err != nil {
		return err
	}
	if err := measureSizes(ctx, s.db); err != nil {
		return err
	}
	for _, segment := range segments {
		if err := compactSegment(ctx, s.db, segment); err != nil {
			return err
		}
	}
	return s.db.write(ctx, "removing old groups", func(t *tx) error {
		removeGroups(t)
		return nil
	})
}

// suspendRemovalOfWaiting keeps retention from removing waiting messages for the time of a [Warning], or for keep if
// that is shorter. So a new retention removes no message before anybody was warned.
func suspendRemovalOfWaiting(t *tx, keep time.Duration) {
	t.SetCounter(counterSparedTo, microsOf(t.Now.Add(min(Warning, keep))))
}

// forEachExpiring is [forEachOverdue] for the messages whose retention in a state ends within the given time, or has
// ended already. Teams may have different retentions. So it makes one pass for each retention, over the queues to which
// that applies.
func forEachExpiring(ctx context.Context, db database, rules *storedRules, state State, within time.Duration, do func(*tx, []messageState)) error {
	for _, keep := range rules.policy.retentions(state) {
		view := db
		if len(rules.teams.Teams) > 0 {
			view.scope = &queueScope{outer: db.scope, includes: func(source Source) bool {
				team := rules.teams.index.Of(rules.names, source.Broker, source.Queue)
				return rules.policy.forTeam(team).retentionFor(state) == keep
			}}
		}
		if err := forEachOverdue(ctx, view, state, keep-within, do); err != nil {
			return err
		}
	}
	return nil
}

// forEachOverdue calls do with the messages that have been in a state for longer than age, in short write transactions.
// It finds them by reads, so it takes the lock only if there are some.
func forEachOverdue(ctx context.Context, db database, state State, age time.Duration, do func(*tx, []messageState)) error {
	return walkMatches(ctx, db, Filter("").And("state", string(state)), func(seqs []int64) error {
		err := db.read(ctx, "looking for old messages", func(t *tx) error {
			seqs = queryColumn[int64](t, `SELECT seq FROM {states} WHERE seq = ANY($1) AND changed_at < $2`, seqs, microsOf(t.Now.Add(-age)))
			return nil
		})
		if err != nil {
			return err
		}
		for some := range slices.Chunk(seqs, batchLimits.Messages) {
			err := db.write(ctx, "dealing with old messages", func(t *tx) error {
				// A message may have changed since the read.
				do(t, slices.DeleteFunc(loadStates(t, some), func(m messageState) bool { return m.state != state || t.Now.Sub(m.changedAt) < age }))
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// removeMessages removes those of the messages whose retention has ended. It spares those that an open plan has yet to
// deal with, the originals that a replay may need, and those that a changed policy keeps. It also spares waiting
// messages while their limit is so new that nobody was warned.
func removeMessages(t *tx, messages []messageState) {
	if microsOf(t.Now) < t.Counters[counterSparedTo] { // see suspendRemovalOfWaiting
		messages = slices.DeleteFunc(messages, func(m messageState) bool { return m.state == Waiting })
	}
	messages = withoutNeededOriginals(t, messages)
	var seqs []int64
	for _, m := range messages {
		seqs = append(seqs, m.seq)
	}
	taken := owningPlans(t, seqs)
	policy := loadPolicy(t)
	sources := sourcesOfBins(t, messages)
	var due []messageState
	var loggedRetention time.Duration // for the audit log; the same for all, unless the policy has just changed
	for _, m := range messages {
		keep := policy.forTeam(t.teamOf(sources[m.bin])).retentionFor(m.state)
		if taken[m.seq] == nil && keep > 0 && t.Now.Sub(m.changedAt) >= keep {
			loggedRetention = keep
			due = append(due, m)
		}
	}
	if len(due) > 0 {
		removeAndLog(t, due, systemActf("retention: %s for more than %s", due[0].state, formatPeriod(loggedRetention)))
	}
}

// removeAndLog deletes messages, and records that in the audit log. It needs at least one message, and the lowest
// number first.
func removeAndLog(t *tx, messages []messageState, by Act) {
	var seqs []int64
	countChanges := bucketCounts{}
	samples := map[int64]int64{} // one message of each [bin], a part of a group
	for _, m := range messages {
		seqs = append(seqs, m.seq)
		countChanges[m.stateBucket]--
		samples[m.bin] = m.seq
	}
	// A group's title may quote hidden values, and only its messages show which words those are. So read them before
	// they go. forgetQuotes then masks the groups that have become empty.
	const erased = false
	quotes := readQuotes(t, slices.Collect(maps.Values(samples)), erased)
	for _, table := range []string{"{messages}", "{facts}", "{states}", "{edits}"} {
		t.Exec(`DELETE FROM `+table+` WHERE seq = ANY($1)`, seqs)
	}
	t.Exec(`DELETE FROM {items} WHERE -seq = ANY($1)`, negated(seqs))
	countChanges.apply(t)
	forgetQuotes(t, quotes)
	t.SetCounter(counterRemoved, t.Counters[counterRemoved]+int64(len(seqs)))
	by.audit(t, Event{Action: "removed", Count: int64(len(seqs)), Detail: fmt.Sprintf("numbers between %d and %d", seqs[0], seqs[len(seqs)-1])})
}

// sourcesOfBins returns the source queues of some messages, by the id of their [bin]. The messages of a bin share their
// group and their queues.
func sourcesOfBins(t *tx, messages []messageState) map[int64]Source {
	var bins []int64
	for _, m := range messages {
		bins = append(bins, m.bin)
	}
	sources := map[int64]Source{}
	var bin int64
	var source Source
	t.Each(`SELECT b.id, p.broker, b.queue FROM {bins} b JOIN {places} p ON p.id = b.place WHERE b.id = ANY($1)`, sqlArgs{bins},
		sqlArgs{&bin, &source.Broker, &source.Queue}, func() { sources[bin] = source })
	return sources
}

// removeGroups removes old histograms, each empty [bin] that has had no failure for [groupRetention], and the groups
// that then have neither a bin nor a joined group.
func removeGroups(t *tx) {
	t.Exec(`DELETE FROM {hours} WHERE hour <= $1`, hourOf(t.Now)-hoursShown)
	t.Exec(`DELETE FROM {minutes} WHERE minute <= $1`, minuteOf(t.Now)-minutesShown)
	t.Exec(`DELETE FROM {tallies} WHERE n = 0`)
	t.Exec(`DELETE FROM {bins} WHERE last_at < $1 AND made_at < $1 AND id NOT IN (SELECT bin FROM {tallies})`, microsOf(t.Now.Add(-groupRetention)))
	gone := failuredb.Delete[string](t.Tx, "groups", "id", `id NOT IN (SELECT group_id FROM {bins}) AND id NOT IN (SELECT root FROM {groups} WHERE root <> id)`)
	if len(gone) > 0 {
		t.Exec(`DELETE FROM {plan_groups} WHERE group_id = ANY($1)`, gone)
		t.DeleteSettings(notesKeys(gone)...)
		systemActf("retention: no failure for %s", formatPeriod(groupRetention)).audit(t, Event{Action: "groups removed", Detail: fmt.Sprint(gone)})
	}
}

// sourceCount is how many messages of a source queue are expiring. It is stored as JSON.
type sourceCount struct {
	Source
	N int64
}

// countExpiring counts the waiting messages that retention will remove within [Warning], and stores the result for the
// status.
func (s *Store) countExpiring(ctx context.Context, rules *storedRules) error {
	soon := map[Source]int64{}
	err := forEachExpiring(ctx, s.db, rules, Waiting, Warning, func(t *tx, old []messageState) {
		sources := sourcesOfBins(t, old)
		for _, m := range old {
			soon[sources[m.bin]]++
		}
	})
	if err != nil {
		return err
	}
	var counts []sourceCount
	for source, n := range soon {
		counts = append(counts, sourceCount{source, n})
	}
	return s.db.write(ctx, "counting old messages", func(t *tx) error {
		t.SetCounter(counterExpiring, sum(soon))
		t.SaveSetting(failuredb.SettingExpiring, counts)
		return nil
	})
}

// shareOfExpiring returns the scope's share of the count that [Store.countExpiring] has stored.
func (s *queueScope) shareOfExpiring(t *tx) (n int64) {
	for _, c := range loadSettings[[]sourceCount](t, failuredb.SettingExpiring)[failuredb.SettingExpiring] {
		if s.has(c.Source) {
			n += c.N
		}
	}
	return n
}

// This section ends waits that have lasted too long, such as for the outcome of a replayed message or the start of a
// plan.

const (
	// A plan is cancelled if nobody has started it for unstartedPlanTimeout, or if whoever makes it has
	// been silent for planBuildTimeout.
	unstartedPlanTimeout = day
	planBuildTimeout     = 2 * time.Minute
)

// Expire stops waiting for outcomes that are overdue, cancels plans that nobody uses, and removes finished messages of
// a [Team] that is at its size limit. A [Server] does this once a minute.
func (s *Store) Expire(ctx context.Context) error {
	for _, state := range []State{Sent, Retrying} {
		if err := forEachOverdue(ctx, s.db, state, outcomeTimeout, markNoNews); err != nil {
			return err
		}
	}
	var rulesIfExpiring *storedRules
	err := s.db.write(ctx, "cancelling unused plans", func(t *tx) error {
		if t.Counters[counterExpiring] > 0 {
			rulesIfExpiring = t.rules()
		}
		expireHeldItems(t)
		for _, p := range openPlans(t) {
			switch idle := t.Now.Sub(p.ChangedAt); {
			case p.Stage == Choosing && idle > planBuildTimeout:
				p.enterStage(t, Cancelled, systemActf("the command that was making it has ended"), "cancelled")
			case oneOf(p.Stage, Ready, Asked) && idle > unstartedPlanTimeout:
				p.enterStage(t, Cancelled, systemActf("nobody has started it within 24 hours"), "cancelled")
			default:
				continue
			}
			p.save(t)
		}
		return nil
	})
	if err == nil {
		err = makeRoomForTeams(ctx, s.db)
	}
	if err != nil || rulesIfExpiring == nil {
		return err
	}
	// The status warns of expiring messages. Count them again, because somebody may have dealt with them.
	return s.countExpiring(ctx, rulesIfExpiring)
}

// markNoNews gives replayed messages the state [NoNews], so that their plans stop waiting for an outcome.
func markNoNews(t *tx, messages []messageState) {
	byPlan := map[int64][]messageState{}
	for _, m := range messages {
		byPlan[m.plan] = append(byPlan[m.plan], m)
	}
	for id, silent := range byPlan {
		if p, err := findPlan(t, id); err == nil {
			changeState(t, silent, NoNews, p)
			p.save(t)
		}
	}
}
