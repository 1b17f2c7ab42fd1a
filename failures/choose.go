package failures

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"hash/maphash"
	"maps"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/envelope"
	"github.com/holdfast-mq/holdfast/triage"
)

// New makes a plan of the messages that match now, and returns it with its preview. It changes
// no message before [Plans.Start]. It needs a reason. If it cannot take any of the messages, the
// plan is [Cancelled], and its preview says why.
func (ps Plans) New(ctx context.Context, r Request, by Act) (Plan, error) {
	if strings.TrimSpace(by.Why) == "" {
		return Plan{}, errorf(ErrInvalid, "a plan needs a reason, for the audit log")
	}
	if err := r.check(); err != nil {
		return Plan{}, err
	}
	if r.Queue != "" && !ps.db.scope.has(r.Queue) {
		return Plan{}, errorf(ErrOutside, "queue %.60q is not one of yours", r.Queue)
	}
	if r.Edit != nil && r.Edit.Key != "" && ps.db.scope != nil { // the broker may route a rejected copy by it
		return Plan{}, errorf(ErrOutside, "another routing key may lead to queues that are not yours: to change it, you need all queues")
	}
	p := &plan{Plan: Plan{Request: r, Stage: Choosing, Author: by.By, Why: by.Why}, Secret: secret(), Again: r.Again(), Places: map[int64]bool{}}
	recipe, err := newRecipe(p)
	if err != nil {
		return Plan{}, err
	}
	c := &chooser{recipe: recipe, db: ps.db, hash: sha256.New(), seed: maphash.MakeSeed(), met: map[uint64]bool{}, targets: map[[2]string]int{}}
	if err := c.choose(ctx, by); err != nil {
		return Plan{}, err
	}
	return ps.Get(ctx, p.ID)
}

// chooser fills a plan, in short transactions. If its process dies, a server cancels the plan.
type chooser struct {
	*recipe
	db       database
	brokers  map[int64]string // by place
	targets  map[[2]string]int
	hash     hash.Hash
	seed     maphash.Seed
	met      map[uint64]bool
	copies   *copyFinder
	patience time.Duration
}

func (c *chooser) choose(ctx context.Context, by Act) error {
	seqs, beyond, err := oldest(ctx, c.db, c.Filter, MaxPlan)
	switch {
	case err != nil:
		return err
	case len(seqs) == 0:
		return errorf(ErrNotFound, "no message matches, so there is nothing to %s", strings.ReplaceAll(string(c.Kind), "-", " "))
	case c.Edit != nil && len(seqs) > 1:
		return errorf(ErrInvalid, "%d messages match, and an edit or an answer is for one: name it by its number", len(seqs))
	}
	c.Beyond, c.Newest = beyond, seqs[len(seqs)-1]
	if err := by.do(ctx, c.db, "making a plan", func(t *tx) error { return c.begin(t, seqs[0], by) }); err != nil {
		return err
	}
	for limit := cmp.Or(c.Limit, MaxPlan); err == nil && len(seqs) > 0 && int(c.Total) < limit; {
		n := min(len(seqs), max(limit-int(c.Total), batch.Messages))
		err = inBatches(ctx, c.db, seqs[:n], func(some []stored) error {
			readings := readAll(some)
			return c.change(ctx, func(t *tx) { c.add(t, readings) })
		})
		seqs = seqs[n:]
	}
	if c.Beyond += int64(len(seqs)); err == nil {
		return c.change(ctx, func(t *tx) { c.finish(t, by) })
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), parting)
	defer cancel()
	_ = c.change(last, func(t *tx) { c.enter(t, Cancelled, because("%v", err), "cancelled") }) // or a server does it
	return err
}

func (c *chooser) begin(t *tx, first int64, by Act) error {
	freeAbandoned(t, by)
	c.ID, c.MadeAt, c.ChangedAt = t.nextID("plans"), t.now, t.now
	c.Fates, c.Taken, c.Sources, c.brokers = map[State]int64{}, map[int64]int64{}, map[string]bool{}, map[int64]string{}
	for _, place := range places(t) {
		c.brokers[place.id] = place.Broker
	}
	c.copies = newCopyFinder(c.brokers)
	c.hash.Write([]byte(t.record(c.Request)))
	if e := c.Edit; e != nil {
		for _, m := range load(t, []int64{first}) {
			if err := e.check(m.Message, c.Kind); err != nil {
				return err
			}
		}
		head := envelope.Append(nil, e.message())
		t.Exec(`INSERT INTO {edits} (plan_id, seq, envelope, body) VALUES ($1, $2, $3, $4)`, c.ID, first, head, e.Body)
		c.hash.Write([]byte(rand.Text())) // or somebody could try out hidden values until the hash fits
		c.hash.Write(head)
		c.hash.Write(e.Body)
	}
	c.save(t)
	return nil
}

// change writes to the plan, unless somebody has cancelled it.
func (c *chooser) change(ctx context.Context, do func(*tx)) error {
	return c.db.write(ctx, "making a plan", func(t *tx) error {
		if now, err := findPlan(t, c.ID); err != nil || now.Stage != Choosing {
			return errorf(ErrConflict, "plan %d was cancelled before it was ready", c.ID)
		}
		c.ChangedAt = t.now
		do(t)
		c.save(t)
		return nil
	})
}

func (c *chooser) add(t *tx, readings []*reading) {
	bySeq, seqs := numbered(readings)
	taken, messages := takenBy(t, seqs), standings(t, seqs)
	roots, doubtful, edited := c.noteGroups(t, messages), leftInDoubt(t, seqs), sentEdited(t, messages)
	c.secrets = secretRule(t)
	var rows []list
	for _, m := range messages {
		r := bySeq[m.seq]
		switch c.Sources[clean(r.entry.OriginQueue, maxLine)] = true; {
		case int(c.Total) == cmp.Or(c.Limit, MaxPlan):
			c.Beyond++
		case !c.mayTake(m):
			countText(&c.Refused, "its state is "+string(m.state))
		case edited[m.seq] && c.Edit == nil:
			countText(&c.Refused, "an edited copy was sent, and this plan would send the original: edit it again")
		case taken[m.seq] != nil && taken[m.seq].Stage.Final(): // people would be told to cancel it again
			countText(&c.Refused, fmt.Sprintf("plan %d is cancelled, but a copy may be on its way: try again in a moment", taken[m.seq].ID))
		case taken[m.seq] != nil:
			c.Taken[taken[m.seq].ID]++
		default:
			it := c.take(t, r, roots[m.bin], c.Kind != Discard && (m.state != Waiting || doubtful[m.seq]))
			rows = append(rows, list{c.ID, it.seq, it.target, it.weight, string(it.mark), it.note})
		}
	}
	t.Insert("items", []string{"plan_id", "seq", "target", "weight", "mark", "note"}, rows)
}

// sentEdited returns those of the messages whose last plan has sent an edited copy.
func sentEdited(t *tx, messages []standing) map[int64]bool {
	edited := map[int64]bool{}
	var plans []int64
	for _, m := range messages {
		if !oneOf(m.state, Waiting, Answered) {
			plans = append(plans, m.plan)
		}
	}
	if len(plans) > 0 { // an edit is a plan of one message, so it is the last plan of no other
		for _, seq := range column[int64](t, `SELECT seq FROM {edits} WHERE plan_id = ANY($1)`, plans) {
			edited[seq] = true
		}
	}
	return edited
}

// noteGroups makes the plan part of the history of the messages' groups, and returns these by bin.
func (c *chooser) noteGroups(t *tx, messages []standing) map[int64]string {
	var bins []int64
	for _, m := range messages {
		bins = append(bins, m.bin)
	}
	t.Exec(`INSERT INTO {plan_groups} (group_id, plan_id) SELECT group_id, CAST($1 AS integer) FROM {bins} WHERE id = ANY($2) ON CONFLICT DO NOTHING`, c.ID, bins)
	roots := map[int64]string{}
	var b shelf
	t.Each(`SELECT b.id, g.root FROM {bins} b JOIN {groups} g ON g.id = b.group_id WHERE b.id = ANY($1)`, list{bins}, list{&b.id, &b.root}, func() { roots[b.id] = b.root })
	return roots
}

func (c *chooser) take(t *tx, r *reading, group string, repeat bool) item {
	it := item{seq: r.seq, weight: r.weight}
	a, refusal := c.action(r.stored)
	if refusal == "" && c.Kind == Replay && c.Edit == nil && !repeat {
		refusal = c.copies.refusal(t, r)
	}
	if refusal != "" {
		it.mark, it.note = Refused, clean(refusal, maxLine)
		countText(&c.Refused, it.note)
		return it
	}
	c.Total, c.Last, c.Places[r.place] = c.Total+1, r.seq, true
	c.hash.Write(binary.AppendVarint(nil, r.seq))
	countText(&c.Groups, group)
	if c.Kind != Discard {
		it.target = c.target(c.brokers[r.place], a, r)
	}
	if repeat {
		it.note = sentBefore
	}
	if c.meet(r) || repeat || r.twice {
		c.Twins++
	}
	c.patience = max(c.patience, r.patience())
	return it
}

// meet remembers a message, and reports whether the plan has another copy of it. It does not matter
// how often each was replayed: after a restore, an original waits beside its copy that failed again.
func (c *chooser) meet(r *reading) (twin bool) {
	// A copy may have a capture, and so an id, that its original lacks. Without a message id, the mark
	// of a replay, a give-back or an import shows a copy. The first two have the number of the
	// original. Another message with that number and the same body also counts: a needless warning
	// is better than a missing one.
	names := []string{r.id(), r.entry.MessageID}
	if r.entry.MessageID == "" {
		imported, _ := r.Message.Headers[broker.HeaderImported].(string)
		names = []string{r.id(), fmt.Sprint("#", r.seq), imported, r.entry.ReplayID}
	}
	body := maphash.Bytes(c.seed, r.Message.Body)
	var keys []uint64
	for _, name := range names {
		if id, ours := parseReplayID(name); ours {
			name = fmt.Sprint("#", id.seq)
		} else if name == "" || name == r.entry.ReplayID { // all messages of a replay without a store share it
			continue
		}
		key := body ^ maphash.Comparable(c.seed, [2]string{name, r.entry.OriginQueue})
		keys, twin = append(keys, key), twin || c.met[key]
	}
	for _, key := range keys {
		c.met[key] = true
	}
	return twin
}

func (c *chooser) target(brokerName string, a broker.Action, r *reading) int {
	queue := clean(a.Target.Queue, maxLine)
	key := [2]string{brokerName, queue}
	i, there := c.targets[key]
	if !there {
		i = len(c.Targets)
		c.targets[key], c.Targets = i, append(c.Targets, Target{Broker: brokerName, Queue: queue})
	}
	c.Targets[i].Count++
	c.LargeHeaders = c.LargeHeaders || c.Kind != Answer && triage.LargeHeaders(r.Message, c.Kind == Replay)
	if r.entry.Reason != "" && r.entry.OriginQueue == queue {
		c.Targets[i].Ours = true
	}
	if r.entry.Library != "" && triage.NeedsRetryPermission(r.Stored, a) {
		c.Targets[i].Republisher = cmp.Or(c.Targets[i].Republisher, triage.Republisher(r.Stored))
	}
	c.Targets[i].FailedIn = clean(r.entry.Release, maxName)
	return i
}

// patience is how long the message may take to fail again: see [Request].
func (r *reading) patience() time.Duration {
	began := cmp.Or(r.entry.FirstFailedAt, r.entry.Timestamp)
	untimed := began.IsZero() || r.entry.Replays > 0 // its first failure was in another life
	least := 30 * time.Second
	if r.entry.Reason != "" || untimed && r.entry.Attempt > 1 { // by default, Celery retries for nine minutes
		least = 5 * time.Minute
	}
	if untimed {
		return least
	}
	return min(max(r.failed.Sub(began).Round(time.Second), least), newsTime)
}

// followRedirect makes a trial listen where the failures of the chosen queue have last arrived,
// if the store has seen any.
func (c *chooser) followRedirect(t *tx) {
	if c.Queue == "" {
		return
	}
	for _, target := range c.Targets {
		place := single[int64](t, `SELECT b.place FROM {bins} b JOIN {places} p ON p.id = b.place
			WHERE b.queue = $1 AND p.broker = $2 ORDER BY b.last_at DESC LIMIT 1`, target.Queue, target.Broker)
		if place != 0 {
			maps.DeleteFunc(c.Places, func(id int64, _ bool) bool { return c.brokers[id] == target.Broker })
			c.Places[place] = true
		}
	}
}

func (c *chooser) finish(t *tx, by Act) {
	c.Hash = hex.EncodeToString(c.hash.Sum(nil)[:6])
	if c.hasTrial() {
		c.Patience = cmp.Or(c.Patience, c.patience)
		c.followRedirect(t)
	}
	c.enter(t, Ready, by, "planned")
	if c.Total == 0 {
		c.enter(t, Cancelled, because("it can take none of the messages that match"), "cancelled")
	}
}
