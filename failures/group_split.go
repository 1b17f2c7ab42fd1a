package failures

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/operations/columns"
)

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
