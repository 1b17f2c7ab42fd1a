package schema

// This file detects schema drift: differences between a store's tables and what its migrations create.
//
// Migrations are numbered, and a table (named by Set.Versions) records those that are applied. A program needs all
// that it knows.

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/store"
)

// Object is a column, an index or another thing that the migrations make, as a
// store describes it.
type Object struct {
	// Name has no schema and no prefix: "column outbox.id", "index outbox_due".
	Name string

	// Is is its definition, which is compared literally: "uuid not null".
	Is string
}

// Parse reads objects from text, one in each line: the name, a colon, and the definition. It skips empty
// lines.
func Parse(text string) []Object {
	var objects []Object
	lines := bufio.NewScanner(strings.NewReader(text))
	for lines.Scan() {
		name, is, _ := strings.Cut(lines.Text(), ": ")
		if name != "" {
			objects = append(objects, Object{name, is})
		}
	}
	return objects
}

// Format writes what Parse reads, in the order of the names.
func Format(objects []Object) string {
	var lines []string
	for _, o := range objects {
		lines = append(lines, o.Name+": "+o.Is+"\n")
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// Verify checks that all migrations are applied and the schema matches them. Otherwise it returns a
// [store.ErrSchema] that names each difference and the command to run. Other errors come from the database.
//
// want lists the objects that the migrations create, and have returns those in the database. Each object that is not
// in want counts as a difference, so have must leave out additions that do no harm.
//
// Migrations that are newer than this program are fine if they leave no difference. If Verify refused them all, no old
// process could restart during a deploy, and no service could be rolled back.
func (s Set) Verify(
	ctx context.Context, db *sql.DB, want []Object, have func(context.Context) ([]Object, error),
) error {
	version, err := s.version(ctx, db)
	if err != nil {
		return err
	}
	latest, err := s.latestVersion()
	if err != nil {
		return err
	}
	switch {
	case version <= 0: // no version table, or no migration in it
		return s.absentError(ctx, db, latest) // "too old" instead, if the table exists under an older release's name
	case version < latest:
		return s.tooOldError(version, latest)
	}
	actual, err := have(ctx)
	if err != nil {
		return err
	}
	differences := strings.Join(differences(want, actual), "; ")
	switch {
	case differences == "":
		return nil
	case version > latest:
		return fmt.Errorf("%w: the tables are at version %d (%s) and this program knows %d: "+
			"a newer Holdfast has migrated them, and now %s; use that version", store.ErrSchema, version, s.Versions, latest, differences)
	}
	// No migration explains the differences. The version table's name tells the user where the tables are.
	return fmt.Errorf("%w: in the tables beside %s, %s: undo by hand what was changed there; "+
		"holdfast migrate --print shows how each was made", store.ErrSchema, s.Versions, differences)
}

func (s Set) tooOldError(version, needed int64) error {
	return fmt.Errorf("%w: the tables are at version %d (%s) and this program needs %d: run holdfast migrate",
		store.ErrSchema, version, s.Versions, needed)
}

// ErrAbsent is the [store.ErrSchema] of tables that nobody has created.
var ErrAbsent = fmt.Errorf("%w: the tables are not there", store.ErrSchema)

// differences names each way in which actual differs from want.
func differences(want, actual []Object) []string {
	unmatched := make(map[string]string) // the definitions in actual; in the end, only of objects that want lacks
	for _, o := range actual {
		unmatched[o.Name] = o.Is
	}
	var differences []string
	for _, o := range want {
		found, ok := unmatched[o.Name]
		delete(unmatched, o.Name)
		switch {
		case !ok:
			differences = append(differences, fmt.Sprintf("%s is missing (%s)", o.Name, o.Is))
		case found != o.Is:
			differences = append(differences, fmt.Sprintf("%s is %q and should be %q", o.Name, found, o.Is))
		}
	}
	for name, found := range unmatched {
		differences = append(differences, fmt.Sprintf("%s is not ours (%s)", name, found))
	}
	slices.Sort(differences)
	return differences
}
