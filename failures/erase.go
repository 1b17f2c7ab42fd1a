package failures

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/scrub"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// An erasure removes one value, such as a customer's address, from the store, as for a GDPR request. It first has
// the brokers checked (erase_broker.go), and reads all stored messages to find those with the value (erase_match.go). A
// person decides about those that may have it (erase_uncertain.go). In one transaction, it deletes the messages, and
// scrubs the other tables, which means replacing the value by ***. Then it rewrites the search index, and has the
// database purge the deleted rows. Start at [Store.Erase].

// ErrIncomplete comes with an erasure that was carried out, but has left failed messages that have the value, or may
// have it. [Erasure].Left says which, and what to do. It also comes with an [Erasure].MissingField.
var ErrIncomplete = errors.New("the erasure is incomplete")

// ErasureRequest says what to erase.
type ErasureRequest struct {
	// Value is an address or an id. Without a Field, it needs at least three bytes.
	Value string

	// Field, such as body.customer.id or header.tenant, limits the erasure to the messages in which that field has the
	// value. The value is then replaced in the groups and plans of these messages, and elsewhere only after the field's
	// name.
	Field string

	// AcceptMissingField lets the erasure be complete although no message has Field.
	AcceptMissingField bool

	// Also and Keep have names from [Erasure].Uncertain. The messages in Also count as having the value. For those in
	// Keep, the person confirms that they are somebody else's, and the audit log records that.
	Also, Keep []string
}

// Erasure says what [Store.Erase] has removed, or would remove. It does not contain the erased value, unless
// that is in the name of a queue, or in the id of a message that is still on a broker.
type Erasure struct {
	Erased     bool     `json:"erased"`     // false in a preview
	Messages   []int64  `json:"messages"`   // their numbers
	Texts      int64    `json:"texts"`      // how many texts had the value, as in groups, plans and the audit log
	Cancelled  []int64  `json:"cancelled"`  // open plans that have the value, or one of the messages
	Unreadable int64    `json:"unreadable"` // stored messages that are uncertain, and in neither Also nor Keep
	Remains    []string `json:"remains"`    // where the value may still be
	Hash       string   `json:"hash"`       // of the certain matches and their plans, for [Store.Erase]

	// UnreadableCause says why the Unreadable messages are uncertain.
	UnreadableCause string `json:"unreadable_cause,omitempty"`

	// Uncertain lists the messages that may have the value: all that the request has decided, and the first 200 others.
	Uncertain []UncertainMatch `json:"uncertain,omitempty"`

	// MissingField is the request's Field if no message that could be read has such a field, as after a typing mistake.
	MissingField string `json:"missing_field,omitempty"`

	// Complete is true if no failed message that has the value stays, and none was left unchecked or undecided.
	// Otherwise Left has those, including the Unreadable ones. It is also false with a MissingField that the request
	// has not accepted.
	Complete bool       `json:"complete"`
	Left     []Leftover `json:"left,omitempty"`
}

// describeGaps returns one line for the audit log or an error. It is empty if nothing is left, and no field is missing.
func (e *Erasure) describeGaps() string {
	var texts []string
	if e.MissingField != "" {
		texts = append(texts, "no message has the field "+e.MissingField)
	}
	for _, l := range e.Left {
		texts = append(texts, l.String())
	}
	return strings.Join(texts, "; ")
}

// auditDetail says what the erasure has left, and what the person has decided.
func (e *Erasure) auditDetail() string {
	gaps := e.describeGaps()
	if !e.Complete {
		gaps = "INCOMPLETE: " + gaps
	} else if gaps != "" {
		gaps = "accepted: " + gaps
	}
	return joinPresent("; ", gaps, describeDecisions(e.Uncertain))
}

// eraser carries out one erasure or preview, and fills in the result as it goes.
type eraser struct {
	Erasure

	finder  *valueFinder
	certain []int64 // the Messages that have the value, without those that the person has added

	// These find the value in the texts of other tables. The related rows are the groups and plans of the erased
	// messages. The matchers differ only in an erasure by field: inRelated then finds a bare 42, and inUnrelated only
	// customer.id=42.
	inRelated, inUnrelated scrub.Matcher
	related                relatedRows

	undecided undecidedMatches // the Unreadable messages

	db database
}

// PreviewErase returns what [Store.Erase] would do now. It changes nothing.
func (s *Store) PreviewErase(ctx context.Context, request ErasureRequest) (Erasure, error) {
	e, err := s.findErasable(ctx, request)
	if err != nil {
		return Erasure{}, err
	}
	err = s.db.read(ctx, "previewing an erasure", func(t *tx) error {
		e.findRelated(t)
		e.findPlans(t)
		return e.scrubTexts(t)
	})
	return e.Erasure, err
}

// Erase deletes each message that has a value, and replaces the value in groups, plans and the audit log.
// It cannot be undone. If it is interrupted, call it again.
//
// It cannot delete the failed messages that are still on a broker, such as held ones, so it has a running [Server]
// check those. If some have the value, a message is uncertain or could not be checked, or no message has the field, it
// returns its result with [ErrIncomplete].
//
// It returns [ErrConflict] if it would affect other messages or plans than the preview with this hash, apart from the
// messages in Also and their plans. An empty hash accepts any.
func (s *Store) Erase(ctx context.Context, request ErasureRequest, hash string, by Act) (Erasure, error) {
	e, err := s.findErasable(ctx, request)
	if err != nil {
		return Erasure{}, err
	}
	e.Erased = true
	by.Why = e.inRelated.Scrub(by.Why) // the reason goes into the audit log
	if err := by.transact(ctx, s.db, "erasing", func(t *tx) error { return e.erase(t, hash, by) }); err != nil {
		return Erasure{}, err
	}
	err = e.cleanIndex(ctx)
	if err == nil {
		err = s.db.PurgeDeleted(ctx)
	}
	if err != nil {
		e.Complete = false
		logCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
		defer cancel()
		logErr := s.Record(logCtx, Event{Action: "erasure interrupted", Detail: "INCOMPLETE: the index or the database's files may still have the value"}, by)
		return e.Erasure, fmt.Errorf("the erasure is not complete, so run it again: %w", errors.Join(err, logErr))
	}
	if !e.Complete {
		return e.Erasure, fmt.Errorf("%w: %s", ErrIncomplete, e.describeGaps())
	}
	return e.Erasure, nil
}

func newEraser(db database, request ErasureRequest) (*eraser, error) {
	finder, err := newValueFinder(request)
	if err != nil {
		return nil, err
	}
	e := &eraser{finder: finder, inRelated: finder.whole, inUnrelated: finder.whole, db: db}
	e.Remains = []string{
		"backups, disk snapshots, exports, program logs and sent notifications",
		"the broker's live messages, retries and logs, the outbox, and messages that fail from now on",
	}
	if request.Field != "" {
		e.inUnrelated = finder.afterFieldName()
		e.Remains = append(e.Remains, "messages that have it outside this field, and texts about other messages")
	}
	return e, nil
}

// findErasable reads all failed messages, and returns an eraser that lists those with the value.
func (s *Store) findErasable(ctx context.Context, request ErasureRequest) (*eraser, error) {
	seesAllMessagesAndBodies := s.Whole() && s.db.bodies == nil
	if !seesAllMessagesAndBodies {
		return nil, errorf(ErrOutside, "erasing needs access to all queues")
	}
	request.Field, request.Value = strings.TrimSpace(request.Field), strings.TrimSpace(request.Value)
	e, err := newEraser(s.db, request)
	if err != nil {
		return nil, err
	}
	// The brokers come first, so that a message which is parked and stored meanwhile is found in one of the two.
	if e.Left, err = checkBrokers(ctx, s.db.lasting(), e.finder); err != nil {
		return nil, err
	}
	// The database adds the places where deleted data may survive its purge.
	e.Remains = append(e.Remains, s.db.Unpurged()...)
	var scannedTo int64
	for {
		before := scannedTo
		err := s.db.read(ctx, "looking for a value", func(t *tx) error {
			scannedTo = e.scanBatch(t, scannedTo)
			return nil
		})
		if err != nil {
			return nil, err
		}
		if scannedTo == before {
			break
		}
	}
	return e, e.conclude()
}

// conclude fills in whether the erasure is complete, once all messages are read.
func (e *eraser) conclude() error {
	for _, l := range e.undecided.leftovers(Leftover{Kind: leftStored}) {
		e.Unreadable += l.Count
		e.UnreadableCause = unchecked.JoinCauses(e.UnreadableCause, l.Unchecked)
		e.Left = append(e.Left, l)
	}
	e.Uncertain = e.finder.Uncertain
	if !e.finder.HasField {
		e.MissingField = e.finder.Field
	}
	lacksField := e.MissingField != "" && !e.finder.AcceptMissingField
	e.Complete = len(e.Left) == 0 && !lacksField
	return e.finder.mistake
}

// scanBatch checks the next batch of messages, and the edited versions that plans have of them. It returns the highest
// message number that is checked so far. It cannot use the search index, which lacks the values that the policy hides.
func (e *eraser) scanBatch(t *tx, scannedTo int64) int64 {
	seqs := queryColumn[int64](t, `SELECT seq FROM {messages} WHERE seq > $1 ORDER BY seq LIMIT $2`, scannedTo, batchLimits.Messages)
	var seq int64
	var head, body []byte
	edits := map[int64][]*broker.Stored{}
	t.Each(`SELECT seq, envelope, body FROM {edits} WHERE seq = ANY($1)`, sqlArgs{seqs}, sqlArgs{&seq, &head, &body}, func() {
		edits[seq] = append(edits[seq], decodeEnvelope(head, body))
	})
	batch, _ := loadBatch(t, seqs) // the next call gets those that do not fit
	for _, m := range batch {
		if e.isToBeErased(m, edits[m.seq]) {
			e.Messages = append(e.Messages, m.seq)
			// If a person has split the message's group, the message is now in another one. The first group still
			// quotes the values of its error, so it is related too.
			if id := triage.NewEntry(m.Stored, triage.Detail{}).Group; !oneOf(id, e.related.groups...) {
				e.related.groups = append(e.related.groups, id)
			}
		}
		scannedTo = m.seq
	}
	return scannedTo
}

// isToBeErased judges a stored message together with its edited versions, and counts it if it is undecided.
func (e *eraser) isToBeErased(m storedMessage, edits []*broker.Stored) bool {
	found, doubt := e.finder.inMessage(m.Stored)
	for _, edit := range edits {
		edit.Message.Formats = m.Message.Formats
		inEdit, doubtOfEdit := e.finder.inMessage(edit)
		found, doubt = found || inEdit, cmp.Or(doubt, doubtOfEdit)
	}
	name := strconv.FormatInt(m.seq, 10)
	if found || doubt == nil {
		e.finder.checkUndisputed(name, found)
		if found {
			e.certain = append(e.certain, m.seq)
		}
		return found
	}
	match := UncertainMatch{Name: name, Kind: leftStored, Command: "holdfast show " + name}
	return e.finder.decide(match, doubt, &e.undecided) == decidedAlso
}

// affectedPlans returns the plans that an erasure of these messages must cancel: those that may still send something,
// and have the value or one of the messages. It also returns their ids, in order.
func (e *eraser) affectedPlans(t *tx, messages []int64) (plans []*planRecord, ids []int64) {
	plans = slices.DeleteFunc(openPlans(t), func(p *planRecord) bool {
		if p.Stage.Final() && !p.hasUnsettledItems() {
			return true
		}
		record := t.EncodeRecord(p)
		return len(p.itemsAt(t, messages)) == 0 && recordScrubber[planRecord](t, e.inUnrelated)(record) == record
	})
	for _, p := range plans {
		ids = append(ids, p.ID)
	}
	slices.Sort(ids)
	return plans, ids
}

// findPlans returns the plans to cancel, and sets Cancelled and Hash. The hash leaves out what the person has added by
// name, so that they can answer a preview and confirm it in one step.
func (e *eraser) findPlans(t *tx) (plans []*planRecord) {
	plans, e.Cancelled = e.affectedPlans(t, e.Messages)
	ofCertain := e.Cancelled
	if len(e.certain) < len(e.Messages) {
		_, ofCertain = e.affectedPlans(t, e.certain)
	}
	e.Hash = fmt.Sprintf("%.6x", sha256.Sum256(fmt.Append(nil, e.certain, ofCertain)))
	return plans
}

// erase cancels the affected plans, deletes the messages and scrubs the texts. hash is that of the preview, or empty.
func (e *eraser) erase(t *tx, hash string, by Act) error {
	e.findRelated(t)
	plans := e.findPlans(t)
	if hash != "" && hash != e.Hash {
		return errorf(ErrConflict, "nothing was erased: the messages or plans have changed since the preview, so check a new one")
	}
	hasUngrouped := len(e.Messages) > 0 && e.Messages[len(e.Messages)-1] > t.Counters[counterGrouped]
	if hasUngrouped || t.rereading() { // rereading: a server is parsing the stored messages again
		return errorf(ErrConflict, "holdfast serve has yet to index some messages: erase when it has")
	}
	for _, p := range plans {
		if p.hasUnsettledItems() || p.Stage == Choosing {
			return errorf(ErrConflict, "plan %d is at work on this data: pause it or wait, then erase again", p.ID)
		}
		p.enterStage(t, Cancelled, Act{By: by.By, Why: "some of its data was erased"}, "cancelled")
		p.save(t)
	}
	// No plan may go on waiting for the outcome of a deleted message.
	replayed := slices.DeleteFunc(loadStates(t, e.Messages), func(m messageState) bool { return !oneOf(m.state, Sent, Retrying) })
	markNoNews(t, replayed)

	// Groups quote the errors of their messages. Find those words while the messages exist, to remove them at the end.
	const erased = true
	quotes := readQuotes(t, e.Messages, erased)
	states := loadStates(t, e.Messages)
	change := bucketCounts{}
	for _, m := range states {
		change[m.stateBucket]--
	}
	for _, table := range []string{"{messages}", "{facts}", "{states}", "{edits}"} {
		t.Exec(`DELETE FROM `+table+` WHERE seq = ANY($1)`, e.Messages)
	}
	t.Exec(`DELETE FROM {items} WHERE -seq = ANY($1)`, negated(e.Messages)) // the index is on -seq
	change.apply(t)
	t.SetCounter(counterRemoved, t.Counters[counterRemoved]+int64(len(states)))
	by.audit(t, Event{Action: "erased", Count: int64(len(states)), Detail: e.auditDetail()})

	err := e.scrubTexts(t)
	forgetQuotes(t, quotes)
	return err
}

// cleanIndex takes the words of deleted messages out of the search index. It rewrites each [indexSegment] that has lost
// a message. That includes those which retention has removed, or an earlier erasure that was interrupted.
func (e *eraser) cleanIndex(ctx context.Context) (err error) {
	for foundSegment := true; foundSegment && err == nil; {
		foundSegment = false
		err = rewriteSegments(ctx, e.db, func(t *tx) (segments []indexSegment, isRemoved func(int64) bool) {
			for _, segment := range loadSegments(t) {
				remaining := queryColumn[int64](t, `SELECT seq FROM {states} WHERE seq BETWEEN $1 AND $2 ORDER BY seq`, segment.first, segment.last)
				if n := int64(len(remaining)); n < segment.messages {
					segment.messages = n
					foundSegment = true
					return []indexSegment{segment}, func(seq int64) bool { return !containsSorted(remaining, seq) }
				}
			}
			return nil, nil
		})
	}
	return err
}

// relatedRows names the groups and plans of the erased messages. An erasure by field replaces the bare value only in
// these: in other rows, 42 is probably not customer 42.
type relatedRows struct {
	groups []string
	plans  []int64
}

// findRelated adds to e.related the plans and groups of the messages, and the groups to which those were joined.
func (e *eraser) findRelated(t *tx) {
	var id, root string
	t.Each(`SELECT DISTINCT g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{e.Messages}, sqlArgs{&id, &root}, func() { e.related.groups = append(e.related.groups, id, root) })
	// The index of items is on -seq.
	e.related.plans = queryColumn[int64](t, `SELECT DISTINCT plan_id FROM {items} WHERE -seq = ANY($1)`, negated(e.Messages))
}

// Errors, notes and filters may quote a value that is to be erased. This section scrubs the tables that keep such
// texts: it replaces the value by ***.

// An employee may be a customer too, and a word may also name a group of users, a team or a queue. If an erasure changed
// such a name, a person could approve their own plan, or lose their role. So these are never scrubbed.
var (
	nameFields = []string{"ID", "Root", "Queue", "Broker", "Team", "Owner", "Author", "Starter", "Approver", "ResolvedBy", "Server"}
	nameKeys   = []string{"queue", "broker", "team", "owner"} // in JSON that is scrubbed without its type

	memosOfNames = []string{storememo.Session, storememo.PersonalToken, storememo.QueueNames, storememo.Untaken, memoHoldReader}
)

// recordScrubber returns a function that scrubs a column with the JSON of a T. It decodes the record and scrubs its
// strings, including the keys of maps, so that numbers and the JSON's structure stay intact. It keeps
// nameFields and nameKeys, and named string types other than [Filter]. A text that is no such JSON is scrubbed as it is.
func recordScrubber[T any](t *tx, matcher scrub.Matcher) func(string) string {
	records := scrub.Records{Matcher: matcher, KeepFields: nameFields, KeepKeys: nameKeys, TextType: reflect.TypeFor[Filter]()}
	return func(text string) string {
		var record T
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		if !json.Valid([]byte(text)) || decoder.Decode(&record) != nil {
			return matcher.Scrub(text)
		}
		before := t.EncodeRecord(&record)
		records.Clean(&record)
		if after := t.EncodeRecord(&record); after != before {
			return after
		}
		return text
	}
}

// tableRows are the rows of a table that meet a condition.
type tableRows struct {
	table, where string
	args         sqlArgs
}

// scrubTexts scrubs each column that may quote the value. In a preview it only counts the texts.
func (e *eraser) scrubTexts(t *tx) error {
	// These tables are scrubbed twice, with a matcher each: the rows that are related to the erased messages, and the
	// other rows. The key of the map is the SQL test that selects them.
	for sqlTest, matcher := range map[string]scrub.Matcher{"IS TRUE": e.inRelated, "IS NOT TRUE": e.inUnrelated} {
		rows := func(table, related string, args ...any) tableRows {
			return tableRows{table, "(" + related + ") " + sqlTest, args}
		}
		e.scrubColumn(t, rows("{groups}", "id = ANY($1)", e.related.groups), "record", recordScrubber[groupRecord](t, matcher))
		notes := rows("{settings}", "name = ANY($1)", notesKeys(e.related.groups))
		// Settings are of many kinds. Condition selects those that are scrubbed with their group.
		notes.where += " AND " + failuredb.ScrubWithGroup.Condition()
		e.scrubColumn(t, notes, "value", recordScrubber[groupNotes](t, matcher))
		e.scrubColumn(t, rows("{plans}", "id = ANY($1)", e.related.plans), "record", recordScrubber[planRecord](t, matcher))
		audit := rows("{audit}", "group_id = ANY($1) OR plan_id = ANY($2) OR message = ANY($3)", e.related.groups, e.related.plans, e.Messages)
		e.scrubColumn(t, audit, "why", matcher.Scrub)
		audit.where += " AND NOT (action = ANY($4))"
		audit.args = append(audit.args, actionsOnUsers)
		e.scrubColumn(t, audit, "detail", matcher.Scrub)
	}

	// In the other tables, no row counts as related.
	all := func(table string) tableRows { return tableRows{table: table, where: "TRUE"} }
	settings := tableRows{table: "{settings}", where: failuredb.ScrubTexts.Condition()}
	e.scrubColumn(t, settings, "value", recordScrubber[any](t, e.inUnrelated))
	memos := tableRows{"{memos}", "NOT (kind = ANY($1))", sqlArgs{memosOfNames}}
	e.scrubColumn(t, memos, "value", recordScrubber[any](t, e.inUnrelated))
	e.scrubColumn(t, all("{items}"), "note", e.inUnrelated.Scrub)
	e.scrubColumn(t, all("{places}"), "trouble", e.inUnrelated.Scrub)
	return nil
}

// scrubColumn counts the texts of a column that scrubText changes. Unless this is a preview, it writes them back.
func (e *eraser) scrubColumn(t *tx, rows tableRows, column string, scrubText func(string) string) {
	var text string
	changes := map[string]string{} // the scrubbed text, by the old one
	t.Each(`SELECT `+column+` FROM `+rows.table+` WHERE `+column+` <> '' AND `+rows.where, slices.Clone(rows.args), sqlArgs{&text}, func() {
		if clean := scrubText(text); clean != text {
			changes[text] = clean
			e.Texts++
		}
	})
	if !e.Erased || len(changes) == 0 {
		return
	}
	if rows.table == "{audit}" { // a trigger forbids changes of the audit log
		relock := e.db.UnlockAudit(t.Tx)
		defer relock()
	}
	// This is UPDATE table SET column = clean WHERE column = old AND condition. The condition's arguments come first.
	update := fmt.Sprintf(`UPDATE %s SET %s = $%d WHERE %[2]s = $%[4]d AND %s`, rows.table, column, len(rows.args)+1, len(rows.args)+2, rows.where)
	for old, clean := range changes {
		t.Exec(update, slices.Concat(rows.args, sqlArgs{clean, old})...)
	}
}
