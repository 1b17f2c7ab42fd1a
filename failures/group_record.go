package failures

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// groupRecord is the stored record of a group. The names of its fields are stored as JSON.
type groupRecord struct {
	ID, Title string
	Root      string // the group that it was joined to, or itself
	Split     int    // the # whose values have a group each, counted from 1
	Mixed     bool   // its title is not that of its errors, so it has no blanks
	Blanks    []Blank
	Notes     Notes

	Rules    int      `json:",omitempty"` // the version of the rules that made it; 0 is release e3ab7eb
	Former   string   `json:",omitempty"` // the group of former rules that it was joined to when it was made
	Joinable bool     `json:",omitempty"` // it may be joined with similar groups, because no person has changed it
	Earlier  []string `json:",omitempty"` // the patterns that it was joined to before Root

	Masked bool `json:",omitempty"` // Title has lost words of deleted messages, until the failure is back

	Shown maskedTitle `json:",omitzero"`

	Undated bool `json:",omitempty"`

	EmptiedAt map[string]time.Time `json:",omitempty"` // by team: see [emptiedGroup]

	ByField *fieldSplit `json:",omitempty"`
	PartBy  string      `json:",omitempty"`

	// Only the parts of a split have these. SplitAt is zero for one that a later failure has begun.
	WholeTitle string    `json:",omitempty"`
	SplitAt    time.Time `json:",omitzero"`
}

const currentRules = fingerprint.CurrentRules

func (g *groupRecord) unsplitTitle() string { return cmp.Or(g.WholeTitle, g.Title) }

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

func findGroup(t *tx, start string) (*groupRecord, error) {
	if !groupIDPattern.MatchString(start) {
		return nil, errorf(ErrInvalid, "a group is named by 4 to 12 characters of its id, not by %.60q: see holdfast groups", start)
	}
	found := slices.DeleteFunc(queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE id LIKE $1`, start+"%"), func(g *groupRecord) bool {
		return !t.scope.hasGroup(t, g)
	})
	switch len(found) {
	case 0:
		return nil, errorf(ErrNotFound, "there is no group %s: see holdfast groups", start)
	case 1:
		return found[0], nil
	default:
		return nil, errorf(ErrInvalid, "%s fits the groups %s and %s: give more of the id", start, found[0].ID, found[1].ID)
	}
}
