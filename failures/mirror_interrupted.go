package failures

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// The plans of a [Mirror] end with it, as at a restart of serve. Whoever has started one and walked away would believe
// that it ran. So a mirror keeps a memo of each unfinished plan in its server's store, which outlasts a kill too. Once
// the mirror is gone, that memo gives the audit log, the notifications and the pages what to say.

const (
	memoPlanOnCopy = "plan on a copy"

	// A mirror renews the memos every planMemoInterval. Another mirror takes it for gone after planMemoTimeout.
	planMemoInterval = 5 * time.Second
	planMemoTimeout  = time.Minute

	// interruptionLifetime is how long pages mention an interrupted plan. It outlasts a weekend.
	interruptionLifetime = 3 * day
)

// InterruptedPlan is a plan on a temporary copy that was not finished when the copy ended.
type InterruptedPlan struct {
	ID      int64     `json:"id"`
	Kind    Kind      `json:"kind"`
	Author  string    `json:"author"`
	Sources []Source  `json:"sources"`
	Total   int64     `json:"total"`
	ToGo    int64     `json:"to_go"` // after a kill, it may have dealt with a few more
	At      time.Time `json:"at"`    // when its mirror last renewed the memo
}

// String says what has happened, and what to do.
func (p InterruptedPlan) String() string {
	var names []string
	for _, source := range p.Sources[:min(len(p.Sources), 3)] {
		names = append(names, source.Queue)
	}
	what := joinPresent(" for ", fmt.Sprintf("%s's %s", p.Author, p.Kind), joinPresent(", ", names...))
	return fmt.Sprintf("A stop or reload of Holdfast has ended %s after %s of %s (plan %d). The others are still on the broker: make a new plan for them",
		what, textfmt.Number(p.Total-p.ToGo), textfmt.Amount(p.Total, "message"), p.ID)
}

// planMemo is the value of a memo of the kind memoPlanOnCopy.
type planMemo struct {
	InterruptedPlan
	Ended bool `json:"ended,omitempty"` // its mirror is gone, and the audit log says so
}

func loadPlanMemos(t *tx) (all []planMemo) {
	for _, memo := range queryMemos(t, memoPlanOnCopy, `ORDER BY until_at DESC LIMIT 1000`) {
		var p planMemo
		t.failIfDamaged("of a plan on a copy", json.Unmarshal([]byte(memo.Value), &p))
		all = append(all, p)
	}
	return all
}

func (p planMemo) save(t *tx) {
	setMemo(t, Memo{Kind: memoPlanOnCopy, Key: fmt.Sprint(p.ID), Value: t.EncodeRecord(p), Until: t.Now.Add(interruptionLifetime)})
}

// Interrupted returns the plans of the last three days that have ended with an earlier temporary copy, the newest first.
func (ps Plans) Interrupted(ctx context.Context) (all []InterruptedPlan, err error) {
	err = ps.db.lasting().read(ctx, "listing interrupted plans", func(t *tx) error {
		all = nil
		for _, p := range loadPlanMemos(t) {
			if p.Ended && !slices.ContainsFunc(p.Sources, func(source Source) bool { return !t.scope.has(source) }) {
				all = append(all, p.InterruptedPlan)
			}
		}
		return nil
	})
	return all, err
}

// interruptionNotifications announces each interrupted plan once.
func interruptionNotifications(t *tx) (all []Notification) {
	for _, p := range loadPlanMemos(t) {
		if p.Ended {
			n := Notification{ID: fmt.Sprint("plan_interrupted/", p.ID), Kind: "plan_interrupted", Plan: p.ID, Text: p.String(), Link: "plans", Team: t.teamOfAll(p.Sources)}
			all = append(all, n.withBrokerAndQueue(p.Sources))
		}
	}
	return all
}

// planMemos keeps the memos of one mirror's plans up to date, and ends those of mirrors that are gone. Only one
// goroutine at a time may use it.
type planMemos struct {
	mirror  *Mirror
	saved   []InterruptedPlan // without their times
	savedAt time.Time
}

// update does so if the plans have changed, or that is due. With stopping, it ends the mirror's own plans too.
func (pm *planMemos) update(ctx context.Context, stopping bool) error {
	open, err := pm.unfinished(ctx)
	isSame := slices.EqualFunc(open, pm.saved, func(a, b InterruptedPlan) bool { return a.ID == b.ID && a.ToGo == b.ToGo })
	if err != nil || (isSame && !stopping && time.Since(pm.savedAt) < planMemoInterval) {
		return err
	}
	db := pm.mirror.store.db.lasting()
	needsWrite := len(open)+len(pm.saved) > 0
	if !needsWrite { // an idle mirror only reads
		err = db.read(ctx, "looking for interrupted plans", func(t *tx) error {
			needsWrite = slices.ContainsFunc(loadPlanMemos(t), func(p planMemo) bool { return p.isAbandoned(t.Now) })
			return nil
		})
	}
	var ended []string
	if needsWrite {
		err = db.write(ctx, "recording the plans of a copy", func(t *tx) error {
			ended = pm.write(t, open, stopping)
			return nil
		})
	}
	if err != nil {
		return err
	}
	pm.saved = open
	pm.savedAt = time.Now()
	if len(ended) > 0 {
		pm.mirror.server.tasks.Logger.Warn("holdfast: " + strings.Join(ended, ". "))
	}
	return nil
}

func (p planMemo) isAbandoned(now time.Time) bool { return !p.Ended && now.Sub(p.At) > planMemoTimeout }

// write replaces the mirror's memos, and returns a sentence for each plan that it has ended.
func (pm *planMemos) write(t *tx, open []InterruptedPlan, stopping bool) (ended []string) {
	for _, p := range pm.saved {
		t.Exec(`DELETE FROM {memos} WHERE kind = $1 AND name = $2`, memoPlanOnCopy, fmt.Sprint(p.ID))
	}
	for _, p := range open {
		p.At = t.Now
		planMemo{InterruptedPlan: p}.save(t)
	}
	for _, p := range loadPlanMemos(t) {
		isOwn := slices.ContainsFunc(open, func(own InterruptedPlan) bool { return own.ID == p.ID })
		if !p.isAbandoned(t.Now) && (!isOwn || !stopping) {
			continue
		}
		p.Ended = true
		p.save(t)
		event := Event{Action: string(p.Kind) + " interrupted", Count: p.ToGo, Detail: p.String()}
		var sources []Source // as in [eventForServerLog]
		if len(p.Sources) == 1 {
			sources = p.Sources
			event.Queue = sources[0].Queue
		}
		systemAct.auditFor(t, sources, event)
		ended = append(ended, p.String())
	}
	return ended
}

// unfinished returns the mirror's plans that somebody has started, and that have messages to go.
func (pm *planMemos) unfinished(ctx context.Context) (open []InterruptedPlan, err error) {
	err = pm.mirror.store.db.read(ctx, "listing plans", func(t *tx) error {
		open = nil
		for _, p := range openPlans(t) {
			if p.Stage != Choosing && p.Stage != Ready && p.ToGo() > 0 {
				open = append(open, InterruptedPlan{ID: p.ID, Kind: p.Kind, Author: p.Author, Sources: p.sources(t), Total: p.Total, ToGo: p.ToGo()})
			}
		}
		return nil
	})
	return open, err
}
