package failures

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/store"
)

// This file has the changes that people make to groups: notes, joins and splits. A joined group keeps its messages, and
// is listed under its root, the group to which it was joined. A split moves messages into new groups, called parts.

// findWritableGroup is findGroup, but refuses a group that also occurs in queues which the caller may not see.
func findWritableGroup(t *tx, id string) (*groupRecord, error) {
	g, err := findGroup(t, id)
	if err != nil {
		return nil, err
	}
	return g, t.scope.checkWritable(t, g)
}

// change lets do change a group, saves it, and records the action in the audit log, with the detail that do returns.
func (gs Groups) change(ctx context.Context, id string, by Act, action string, do func(*tx, *groupRecord) (detail string, err error)) error {
	return by.transact(ctx, gs.db, "changing a group", func(t *tx) error {
		g, err := findWritableGroup(t, id)
		if err != nil {
			return err
		}
		// With teams, the event names the group's queues, which decide who sees it. A root includes its joined groups.
		var sources []Source
		if t.hasTeams() {
			isOfOtherGroup := func(b *namedBin) bool { return g.ID != g.Root && b.group != g.ID }
			sources = sourcesOf(slices.DeleteFunc(binsOfGroups(t, g.Root), isOfOtherGroup))
		}
		updatePlans := trackPlanGroups(t, nil)
		detail, err := do(t, g)
		if err == nil {
			g.saveChanged(t)
			updatePlans()
			by.auditFor(t, sources, Event{Action: action, Group: g.ID, Detail: detail})
		}
		return err
	})
}

// saveChanged saves a group that a person has changed. Such a group is no longer joined to similar ones automatically.
func (g *groupRecord) saveChanged(t *tx) {
	g.Joinable = false
	g.save(t)
}

// trackPlanGroups keeps [Preview].Groups of the open plans true, because a group's page and its advice find a plan by
// them. Call it before messages change their group, and its result afterwards. seqs are their numbers, or nil for any.
func trackPlanGroups(t *tx, seqs []int64) (update func()) {
	plans := slices.DeleteFunc(openPlans(t), func(p *planRecord) bool { return p.Stage == Choosing })
	before := make([]map[string]int64, len(plans))
	for i, p := range plans {
		before[i] = p.countItemsByGroup(t, seqs)
	}
	return func() {
		for i, p := range plans {
			if after := p.countItemsByGroup(t, seqs); !maps.Equal(before[i], after) {
				p.replaceGroupCounts(t, before[i], after)
			}
		}
	}
}

func (p *planRecord) countItemsByGroup(t *tx, seqs []int64) map[string]int64 {
	where, args := `i.plan_id = $1`, sqlArgs{p.ID}
	if seqs != nil { // see [planRecord.itemsAt]
		where, args = `i.plan_id + 0 = $1 AND -i.seq = ANY($2)`, sqlArgs{p.ID, negated(seqs)}
	}
	counts := map[string]int64{}
	var group string
	var n int64
	t.Each(`SELECT g.root, count(*) FROM {items} i JOIN {states} s ON s.seq = i.seq JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id
		WHERE `+where+` AND i.mark <> 'refused' GROUP BY g.root`, args, sqlArgs{&group, &n}, func() { counts[group] = n })
	return counts
}

func (p *planRecord) replaceGroupCounts(t *tx, before, after map[string]int64) {
	for group, n := range before {
		listed := min(n, p.Groups[group])
		p.Groups[group] -= listed
		p.Groups["others"] -= n - listed // see [addCount]
	}
	maps.DeleteFunc(p.Groups, func(_ string, n int64) bool { return n <= 0 })
	for _, group := range textfmt.LargestFirst(after) {
		addCount(&p.Groups, group, after[group])
		t.InsertMissing(`INSERT INTO {plan_groups} (group_id, plan_id) SELECT id, CAST($1 AS integer) FROM {groups} WHERE id = $2`, p.ID, group)
	}
	p.save(t)
}

// Annotation changes the [Notes] of a group. A field that is nil changes nothing. A Mute of 0 ends a mute. A text of
// more than 4,096 bytes is refused.
type Annotation struct {
	Owner, Note, Link *string
	Resolved          *bool
	Mute              *time.Duration

	// PreviousNote is the note that the person has read. If it is set, and the group has another one by now, a change
	// of the note fails with [ErrConflict].
	PreviousNote *string

	// Team limits the change to the notes of one team, or with "" to those of the queues without a team.
	// With nil, it is for each team that the store's scope has in the group.
	Team *string
}

// Annotate changes the notes of a group. None of them affects its messages or silences a Prometheus alert.
func (gs Groups) Annotate(ctx context.Context, id string, a Annotation, by Act) error {
	return by.transact(ctx, gs.db, "changing a group", func(t *tx) error {
		g, err := findGroup(t, id)
		if err != nil {
			return err
		}
		switch {
		case g.Root != g.ID:
			return errorf(ErrConflict, "group %s was joined to group %s: change that one", g.ID, g.Root)
		case a == Annotation{Team: a.Team, PreviousNote: a.PreviousNote}: // all other fields are nil
			return errorf(ErrInvalid, "say what to change in group %s", g.ID)
		case t.hasTeams():
			err = annotateTeams(t, g, a, by)
		case a.Team != nil && *a.Team != "":
			return errorf(ErrInvalid, "this store has no teams")
		default:
			err = g.annotate(t, a, by)
		}
		if err == nil {
			g.saveChanged(t)
		}
		return err
	})
}

// annotate changes the notes of a group in a store without teams.
func (g *groupRecord) annotate(t *tx, a Annotation, by Act) error {
	if err := t.scope.checkWritable(t, g); err != nil {
		return err
	}
	detail, err := a.applyTo(&g.Notes, by, t.Now)
	if err == nil {
		by.audit(t, Event{Action: "group changed", Group: g.ID, Detail: detail})
	}
	return err
}

// applyTo changes the notes, and describes the changes for the audit log.
func (a Annotation) applyTo(notes *Notes, by Act, now time.Time) (detail string, err error) {
	if a.Note != nil && a.PreviousNote != nil && !oneOf(notes.Note, *a.PreviousNote, *a.Note) {
		return "", errorf(ErrConflict, "nothing was changed, because somebody else has changed the note to %q", notes.Note)
	}
	var changes []string
	set := func(name string, field, to *string) {
		if to == nil {
			return
		}
		*field = store.Text(*to)
		changes = append(changes, fmt.Sprintf("%s %q", name, *field))
		if len(*field) > maxNote {
			err = errorf(ErrInvalid, "nothing was changed, because the %s has %d bytes, and may have %d", name, len(*field), maxNote)
		}
	}
	set("owner", &notes.Owner, a.Owner)
	set("note", &notes.Note, a.Note)
	set("link", &notes.Link, a.Link)
	switch {
	case a.Resolved == nil: // unchanged
	case *a.Resolved:
		notes.ResolvedBy = by.By
		notes.ResolvedAt = now
		changes = append(changes, "resolved")
	default:
		notes.ResolvedBy = ""
		notes.ResolvedAt = time.Time{}
		changes = append(changes, "reopened")
	}
	if a.Mute != nil {
		notes.MutedUntil = now.Add(*a.Mute)
		changes = append(changes, fmt.Sprintf("muted for %v", *a.Mute))
	}
	return strings.Join(changes, ", "), err
}

// Join shows a group as part of another one, with all its later failures.
func (gs Groups) Join(ctx context.Context, id, to string, by Act) error {
	return gs.change(ctx, id, by, "group joined", func(t *tx, g *groupRecord) (string, error) {
		other, err := findWritableGroup(t, to)
		if err != nil {
			return "", err
		}
		if other.Root == g.Root {
			return "", errorf(ErrConflict, "%s and %s are one group already", g.ID, other.ID)
		}
		// The groups that were joined to g go with it.
		for _, member := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE root = $1`, g.ID) {
			member.Root = other.Root
			member.save(t)
		}
		g.Root = other.Root
		other.saveChanged(t)
		return "to " + g.Root, nil
	})
}

// Part separates a group from the one that it was joined to. It undoes [Groups.Join].
func (gs Groups) Part(ctx context.Context, id string, by Act) error {
	return gs.change(ctx, id, by, "group parted", func(_ *tx, g *groupRecord) (string, error) {
		if g.Root == g.ID {
			return "", errorf(ErrConflict, "group %s is not joined to another one", g.ID)
		}
		from := g.Root
		g.Root = g.ID
		g.Earlier = nil // it also leaves the groups to which it was joined before that one
		return "from " + from, nil
	})
}

// Split gives each value behind one # of the title a group of its own, for the stored messages and for later ones.
// blank says which #, counted from 1. If Split is interrupted, call it again. To undo it, join the new groups.
func (gs Groups) Split(ctx context.Context, id string, blank int, by Act) error {
	err := gs.change(ctx, id, by, "group split", func(t *tx, g *groupRecord) (string, error) {
		switch {
		case blank < 1 || blank > len(g.Blanks):
			return "", errorf(ErrInvalid, "group %s can be split at %d places, so not at number %d", g.ID, len(g.Blanks), blank)
		case g.Split != 0 && g.Split != blank:
			return "", errorf(ErrConflict, "group %s is already split at # number %d", g.ID, g.Split)
		case g.Split == 0 && g.Blanks[blank-1].Values[redact.Mask] > 0:
			return "", errorf(ErrConflict, "this # stands for hidden values: split the group at another one, or by a field")
		case g.Blanks[blank-1].Many:
			return "", errorf(ErrConflict, "this # stands for more than %d values, which are probably ids: search for one of them instead", maxBlankValues)
		}
		id = g.ID // the caller may have given only its start
		g.Split = blank
		g.separateParts(t, func(part *groupRecord) bool { return part.PartBy == "" && part.WholeTitle == g.unsplitTitle() })
		return fmt.Sprintf("at # number %d", blank), nil
	})
	if err != nil {
		return err
	}
	return gs.regroup(ctx, id)
}

// separateParts undoes the joins with which a person has undone an earlier split of g. A part keeps its id and its
// messages while it is joined, so the same split would otherwise change nothing.
func (g *groupRecord) separateParts(t *tx, isPart func(*groupRecord) bool) {
	for _, member := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE root = $1 AND id <> root`, g.Root) {
		if member.ID != g.ID && isPart(member) {
			member.Root = member.ID
			member.save(t)
		}
	}
}

// regroup moves the messages of a group that was just split into its parts.
func (gs Groups) regroup(ctx context.Context, id string) error {
	return walkMatches(ctx, gs.db, Filter("state:all").And("group", id), func(seqs []int64) error {
		return forEachBatch(ctx, gs.db, seqs, func(some []storedMessage) error {
			parsed := parseMessages(some)
			return gs.db.write(ctx, "splitting a group", func(t *tx) error {
				rules := loadPolicy(t).Hide.rules()
				for _, m := range parsed {
					m.mask(rules)
				}
				_, numbers := indexBySeq(parsed)
				updatePlans := trackPlanGroups(t, numbers)
				parts := regroupMessages(t, parsed)
				updatePlans()
				for _, part := range groupsByID(t, parts) {
					part.SplitAt = t.Now
					part.save(t)
				}
				// The titles of the parts quote values of the errors, which the policy may hide.
				const isReread = false
				maskGroups(t, parsed, isReread)
				return nil
			})
		})
	})
}

// Two bugs may have the same error, and differ only in a field of their messages. This section splits such a group by
// that field: each value gets a new group, called a part.

// fieldSplit is the stored rule of a group that was split by a field. The field's values are stored neither here nor in
// the parts, because titles and ids are shown to people who may not read bodies. A part's id is a hash of Salt and the
// value, so those people cannot test a guess against it.
type fieldSplit struct {
	Field, Salt string
	Parts       []string // their ids, in the order in which they were made
}

// SplitBy gives each value of a field a group of its own, for the stored messages and for later ones. Fields are named
// as in [Messages.Fields]. Messages that lack the field stay, and so do those with a value beyond the first 20. If
// SplitBy is interrupted, call it again. To undo it, join the new groups to the old one.
func (gs Groups) SplitBy(ctx context.Context, id, field string, by Act) error {
	if err := columns.Check(field); err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	whole, err := gs.Get(ctx, id)
	if err != nil {
		return err
	}
	sample, _, err := Messages(gs).Sample(ctx, Filter("state:all").And("group", whole.ID))
	if err != nil {
		return err
	}
	err = gs.change(ctx, whole.ID, by, "group split", func(t *tx, g *groupRecord) (string, error) {
		if g.ByField != nil && g.ByField.Field == field { // a repeated call, which must keep the salt
			g.separateParts(t, func(part *groupRecord) bool { return slices.Contains(g.ByField.Parts, part.ID) })
			return "by " + field, nil
		}
		if g.hasSeparateParts(t) {
			return "", errorf(ErrConflict, "group %s is already split by %s: split one of the new groups, or join them to it first", g.ID, g.ByField.Field)
		}
		g.ByField = &fieldSplit{Field: field, Salt: rand.Text()}
		err := checkSplittable(sample, field) // an error rolls the change back
		return "by " + field, err
	})
	if err != nil {
		return err
	}
	return gs.regroup(ctx, whole.ID)
}

// hasSeparateParts reports whether g was split by a field, and some part has not been joined back to it.
func (g *groupRecord) hasSeparateParts(t *tx) bool {
	return g.ByField != nil && queryValue[int](t, `SELECT count(*) FROM {groups} WHERE id = ANY($1) AND root <> $2`, g.ByField.Parts, g.ID) > 0
}

func checkSplittable(rows map[int64]columns.Row, field string) error {
	values := map[string]bool{}
	for _, row := range rows {
		if value, found := columns.Value(row, field); found && columns.Visible(value) {
			values[value] = true
		}
	}
	switch {
	case len(values) == 0:
		return errorf(ErrInvalid, "%s is missing, hidden or unreadable in the group's newest messages", field)
	case len(values) > maxBlankValues:
		return errorf(ErrConflict, "%s has more than %d values, which are probably ids: search for one of them instead", field, maxBlankValues)
	}
	return nil
}

// followFieldSplits returns the group that takes a message of g. That is g itself, unless g was split by a field, or
// was joined to a group that was. Then it is the part for the message's value. That part may have been split again, so
// the search goes on from there.
func (mg *messageGrouper) followFieldSplits(g *groupRecord, m *parsedMessage) *groupRecord {
	var seen []*groupRecord // a part that was joined back leads to the same split again
	for {
		whole := g
		if g.ByField == nil && g.Root != g.ID {
			whole = mg.group(g.Root)
		}
		if whole == nil || whole.ByField == nil || slices.Contains(seen, whole) {
			return g
		}
		if part := mg.partForFieldValue(whole, m); part != nil {
			g = part
		}
		seen = append(seen, whole)
	}
}

// partForFieldValue returns the part for the value that the message has in the field, and makes it if it is new. It
// returns nil if the value is missing or hidden, or if there is no room for another part.
func (mg *messageGrouper) partForFieldValue(whole *groupRecord, m *parsedMessage) *groupRecord {
	if mg.hideRules == nil {
		mg.hideRules = new(loadPolicy(mg.t).Hide.rules())
	}
	split := whole.ByField
	row, _ := m.fieldValues(*mg.hideRules)
	value, found := columns.Value(row, split.Field)
	if !found || !columns.Visible(value) {
		return nil
	}
	sum := sha256.Sum256([]byte(split.Salt + value))
	id := hex.EncodeToString(sum[:])[:len(whole.ID)]
	if !slices.Contains(split.Parts, id) {
		if len(split.Parts) == maxBlankValues {
			return nil
		}
		split.Parts = append(split.Parts, id)
		whole.save(mg.t)
	}
	if mg.group(id) == nil {
		inheritNotes(mg.t, whole, id)
		partNumber := slices.Index(split.Parts, id) + 1 // the title must not reveal the value itself
		title := fmt.Sprintf("[%s, value %d] %s", split.Field, partNumber, whole.shownTitle())
		mg.groups[id] = &groupRecord{
			ID: id, Root: id, Title: sanitize(title, maxLine), Mixed: true, Notes: whole.Notes, Rules: currentRulesVersion,
			PartBy: split.Field, WholeTitle: whole.unsplitTitle(),
		}
	}
	return mg.groups[id]
}

// ShowValue puts the value into the Headline of a group that [Groups.SplitBy] has made. It reads the group's newest
// message, so call it only for people who may read bodies.
func (gs Groups) ShowValue(ctx context.Context, g *Group) error {
	if !g.hasOneFieldValue() {
		return nil
	}
	newest, err := Messages(gs).List(ctx, Filter("state:all").And("group", g.ID), Paging{Size: 1})
	if err != nil {
		return err
	}
	rows, err := Messages(gs).Fields(ctx, newest.Items)
	for _, row := range rows {
		g.Headline = g.titleWithValues(row)
	}
	return err
}

// Label is the Title, with the value of a split if [Groups.ShowValue] has found it.
func (g *Group) Label() string {
	if g.PartBy != "" {
		return g.Headline
	}
	const fillRepeated = false
	return g.filledTitle(fillRepeated)
}

// hasOneFieldValue reports whether g is a part of a split by a field, and no other group was joined to it. All its
// messages then agree in that field.
func (g *Group) hasOneFieldValue() bool { return g.PartBy != "" && len(g.Joined) == 0 }

// The title of a part begins with one label, such as "[body.type, value 2] ", for each split that has led to it.
var (
	partLabel  = regexp.MustCompile(`\[([^\]]+), value \d+\] `)
	partLabels = regexp.MustCompile(`^(` + partLabel.String() + `)*`)
)

// cutPartLabels cuts a title into its labels and the error. The labels are empty unless g is a part.
func (g *Group) cutPartLabels(title string) (labels, text string) {
	if g.PartBy != "" {
		labels = partLabels.FindString(title)
	}
	return labels, title[len(labels):]
}

// titleWithValues returns the title with a message's values in its labels, as in "[body.type: refund] ". A label stays
// as it is if its value is hidden by now.
func (g *Group) titleWithValues(row columns.Row) string {
	labels, text := g.cutPartLabels(g.Title)
	return partLabel.ReplaceAllStringFunc(labels, func(label string) string {
		field := partLabel.FindStringSubmatch(label)[1]
		if value := columns.Cell(row, field); value != "" && columns.Visible(value) {
			return fmt.Sprintf("[%s: %s] ", field, sanitize(value, maxName))
		}
		return label
	}) + text
}
