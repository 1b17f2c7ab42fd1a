package failures

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// groupRecord is the stored record of a group. It is stored as JSON, so its fields must keep their names.
type groupRecord struct {
	ID, Title string // the title is the error, with # for each value
	Root      string // the group to which it was joined, and under which it is listed; or its own id
	Split     int    // after [Groups.Split], the # whose values have a group each, counted from 1

	// Mixed is true if Title is not simply that of its messages' error: in a pattern that joins similar groups (see
	// [messageGrouper.joinSimilarTitles]), in a part of a split, and in the group that floods share. Such a group has
	// no Blanks.
	Mixed  bool
	Blanks []Blank // the values that each # has stood for
	Notes  Notes   // in a store with teams, only those from before the first team: see [groupNotes]

	Rules    int      `json:",omitempty"` // the version of the grouping rules that made it; 0 is the first
	Former   string   `json:",omitempty"` // the group of older rules to which it was joined when it was made
	Joinable bool     `json:",omitempty"` // it may be joined to a pattern; false once a person has changed it
	Earlier  []string `json:",omitempty"` // the ids of the patterns to which it was joined before Root

	// Masked is true after words of deleted messages were taken out of Title: see [forgetQuotes]. The next failure
	// renews Title.
	Masked bool `json:",omitempty"`

	Shown maskedTitle `json:",omitzero"` // Title without the values that the policy hides

	Undated bool `json:",omitempty"` // some of its messages do not say when they failed

	EmptiedAt map[string]time.Time `json:",omitempty"` // by team, up to when all failures were dealt with: see [emptiedGroup]

	ByField *fieldSplit `json:",omitempty"` // set by [Groups.SplitBy]
	PartBy  string      `json:",omitempty"` // in a part of such a split, its field

	// Only the parts of a split have these. WholeTitle is the title from before any split. SplitAt is when the split
	// moved messages here, and zero in a part that only a later failure has created.
	WholeTitle string    `json:",omitempty"`
	SplitAt    time.Time `json:",omitzero"`
}

const currentRulesVersion = fingerprint.CurrentRules

func (g *groupRecord) unsplitTitle() string { return cmp.Or(g.WholeTitle, g.Title) }

// countValues counts the values that one error has behind the # of the title.
func (g *groupRecord) countValues(values []fingerprint.Value) {
	for i, v := range values[:min(len(values), maxBlanks)] {
		if i == len(g.Blanks) {
			g.Blanks = append(g.Blanks, Blank{Values: map[string]int64{}})
		}
		g.Blanks[i].countValue(sanitize(v.Text, maxName))
	}
}

func (g *groupRecord) save(t *tx) {
	t.Upsert(failuredb.Row{Table: "groups", Key: "id", Replace: "root record"}, g.ID, g.Root, t.EncodeRecord(g))
}

func groupsByID(t *tx, ids []string) map[string]*groupRecord {
	all := map[string]*groupRecord{}
	for _, g := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE id = ANY($1)`, ids) {
		all[g.ID] = g
	}
	return all
}

var groupIDPattern = regexp.MustCompile(`^[0-9a-f]{4,12}$`)

// findGroup returns the only group that the caller may see and whose id has this start.
func findGroup(t *tx, start string) (*groupRecord, error) {
	if !groupIDPattern.MatchString(start) {
		return nil, errorf(ErrInvalid, "a group is named by 4 to 12 characters of its id, not by %.60q: see holdfast groups", start)
	}
	found := queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE id LIKE $1`, start+"%")
	found = slices.DeleteFunc(found, func(g *groupRecord) bool { return !t.scope.hasGroup(t, g) })
	switch len(found) {
	case 0:
		return nil, errorf(ErrNotFound, "there is no group %s: see holdfast groups", start)
	case 1:
		return found[0], nil
	default:
		return nil, errorf(ErrInvalid, "%s fits the groups %s and %s: give more of the id", start, found[0].ID, found[1].ID)
	}
}
