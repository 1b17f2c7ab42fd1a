package failures

import "context"

// Mark flags a message in a plan that was refused, skipped, in doubt or repeated. Most have none.
type Mark string

// The marks.
const (
	Refused  Mark = "refused"  // the plan has never tried it
	Skipped  Mark = "skipped"  // no copy has arrived
	InDoubt  Mark = "in_doubt" // nobody knows whether its copy has arrived
	Repeated Mark = "repeated" // it was in doubt, and was sent again
)

// Item is one message in one plan.
type Item struct {
	Plan   int64  `json:"plan"`
	Number int64  `json:"number"`
	ID     string `json:"id,omitempty"`

	// State is the message's present state, and ChangedBy the plan that has set it.
	State     State `json:"state"`
	ChangedBy int64 `json:"changed_by,omitempty"`

	// Note explains the mark, or is the error with which the copy has failed. Again is the number under which that
	// failed copy was stored.
	Mark  Mark   `json:"mark,omitempty"`
	Note  string `json:"note,omitempty"`
	Again int64  `json:"again,omitempty"`
}

// Items returns what became of the messages of a plan, oldest first. With troubled, it only
// returns those with a mark or a note.
func (ps Plans) Items(ctx context.Context, id int64, troubled bool, p Paging) (page Page[Item], err error) {
	err = ps.db.read(ctx, "listing the messages of a plan", func(t *tx) error {
		if _, err := findPlanInScope(t, id); err != nil {
			return err
		}
		found := describeItems(t, `i.plan_id = $1 AND i.seq > $2 AND (NOT $3 OR mark <> '' OR note <> '') ORDER BY i.seq LIMIT $4`, id, p.From, troubled, p.size()+1)
		page = pageFrom(found, p, func(i Item) int64 { return i.Number })
		return nil
	})
	return page, err
}

// Samples is how many messages a preview shows.
const Samples = 3

// Sample returns the first few messages that a plan takes.
func (ps Plans) Sample(ctx context.Context, id int64) (some []Summary, err error) {
	err = ps.db.read(ctx, "reading a plan's messages", func(t *tx) error {
		if _, err := findPlanInScope(t, id); err != nil {
			return err
		}
		s, err := newSearch(t, "state:all")
		if err == nil {
			some = s.summaries(t, queryColumn[int64](t, `SELECT seq FROM {items} WHERE plan_id = $1 AND mark <> $2 ORDER BY seq LIMIT $3`, id, string(Refused), Samples))
		}
		return err
	})
	return some, err
}

// itemsOf returns the items of one message in all plans, newest plan first. [negated] explains the minus signs.
func itemsOf(t *tx, seq int64) []Item {
	return describeItems(t, `-i.seq = $1 ORDER BY -i.plan_id`, -seq)
}

func describeItems(t *tx, where string, args ...any) (all []Item) {
	var i Item
	t.Each(`SELECT i.plan_id, i.seq, coalesce(f.id, ''), coalesce(s.state, ''), coalesce(s.plan_id, 0), mark, note, again
		FROM {items} i LEFT JOIN {states} s ON s.seq = i.seq LEFT JOIN {facts} f ON f.seq = i.seq WHERE `+where, args,
		sqlArgs{&i.Plan, &i.Number, &i.ID, (*string)(&i.State), &i.ChangedBy, (*string)(&i.Mark), &i.Note, &i.Again}, func() { all = append(all, i) })
	maskItems(t, all)
	return all
}

// planItem is the stored part of an [Item]. An ordinary send does not write its row, because the plan's cursor and the
// message's state record that.
type planItem struct {
	seq, failedAgainSeq int64 // the numbers of the message, and of its failed copy or 0
	target, storedBytes int   // an index into the plan's Targets, and the size that counts towards a batch's limit
	mark                Mark
	note                string
}

// items returns items of the plan. The condition's parameters begin at $2.
func (p *planRecord) items(t *tx, where string, args ...any) []planItem {
	return findItems(t, `plan_id = $1 AND `+where, append(sqlArgs{p.ID}, args...))
}

// itemsAt returns the plan's items for these message numbers. The "+ 0" keeps the database from using the index by
// plan: PostgreSQL has no statistics on a new plan, and would read all its items for each batch.
func (p *planRecord) itemsAt(t *tx, seqs []int64) []planItem {
	return findItems(t, `-seq = ANY($1) AND plan_id + 0 = $2`, sqlArgs{negated(seqs), p.ID})
}

// negated returns the numbers with the opposite sign. The index that finds the items of a message is on -seq, so a
// query must compare that expression to use it.
func negated(seqs []int64) []int64 {
	keys := make([]int64, len(seqs))
	for i, seq := range seqs {
		keys[i] = -seq
	}
	return keys
}

func findItems(t *tx, where string, args sqlArgs) (all []planItem) {
	var i planItem
	t.Each(`SELECT seq, again, target, weight, mark, note FROM {items} WHERE `+where, args,
		sqlArgs{&i.seq, &i.failedAgainSeq, &i.target, &i.storedBytes, (*string)(&i.mark), &i.note}, func() { all = append(all, i) })
	return all
}

// itemsAfter returns the next n items after a message number, without the refused ones.
func (p *planRecord) itemsAfter(t *tx, seq int64, n int) []planItem {
	return p.items(t, `seq > $2 AND mark <> 'refused' ORDER BY seq LIMIT $3`, seq, n)
}

// updateItem stores the new mark and note of an item, and keeps the plan's counts of marks up to date.
func (p *planRecord) updateItem(t *tx, before, after planItem) {
	if before == after {
		return
	}
	counterOfMark := map[Mark]*int64{InDoubt: &p.InDoubt, Repeated: &p.Repeated}
	if n := counterOfMark[before.mark]; n != nil {
		*n--
	}
	if n := counterOfMark[after.mark]; n != nil {
		*n++
	}
	if after.mark == Skipped {
		countText(&p.Skipped, after.note)
	}
	t.Exec(`UPDATE {items} SET mark = $1, note = $2, again = $3 WHERE plan_id = $4 AND seq = $5`, string(after.mark), after.note, after.failedAgainSeq, p.ID, after.seq)
}

func (i planItem) withMark(mark Mark, note string) planItem {
	i.mark = mark
	i.note = sanitize(note, maxLine)
	return i
}

// itemWithState is an item with the state of its message.
type itemWithState struct {
	planItem
	message messageState
}

// withStates adds the states to items, and sorts them by number. It leaves out those whose message was removed.
func withStates(t *tx, items []planItem) (all []itemWithState) {
	if len(items) == 0 {
		return nil
	}
	all = make([]itemWithState, 0, len(items))
	bySeq := make(map[int64]planItem, len(items))
	seqs := make([]int64, len(items))
	for i, it := range items {
		bySeq[it.seq] = it
		seqs[i] = it.seq
	}
	for _, m := range loadStates(t, seqs) {
		all = append(all, itemWithState{bySeq[m.seq], m})
	}
	return all
}

// owningPlans returns, by message number, the open plan that has yet to deal with each of these messages. A message
// belongs to at most one such plan, and no other plan takes it meanwhile.
func owningPlans(t *tx, seqs []int64) map[int64]*planRecord {
	ownerOf := map[int64]*planRecord{}
	for _, p := range openPlans(t) {
		for _, it := range p.itemsAt(t, seqs) {
			// A plan has dealt with its messages up to Cursor. A cancelled one keeps only those that may be in flight,
			// which are up to Reserved.
			isReleased := p.Stage.Final() && it.seq > p.Reserved
			if it.seq > p.Cursor && !isReleased && p.maySend(it) {
				ownerOf[it.seq] = p
			}
		}
	}
	return ownerOf
}

// sentBeforeNote is the note of an item that an earlier plan may have delivered. Even its first copy in this plan gets
// [broker.HeaderRepeat]. It is a note, and not the mark [InDoubt], because that mark is about this plan's own copy, and
// may keep the plan from sending.
const sentBeforeNote = "an earlier plan may have delivered it"

// leftInDoubt returns the set of those messages that some plan has marked [InDoubt].
func leftInDoubt(t *tx, seqs []int64) map[int64]bool {
	doubtful := map[int64]bool{}
	for _, seq := range queryColumn[int64](t, `SELECT seq FROM {items} WHERE -seq = ANY($1) AND mark = 'in_doubt'`, negated(seqs)) {
		doubtful[seq] = true
	}
	return doubtful
}

// maySend reports whether the mark of an item lets the plan send it.
func (p *planRecord) maySend(it planItem) bool {
	if it.mark == InDoubt {
		return !p.LeaveDoubtful
	}
	return it.mark == ""
}
