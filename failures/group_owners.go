package failures

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// Ownership says that an owner's groups have waiting messages from a parked or dead-letter queue.
type Ownership struct{ Broker, Queue, Owner string }

// Owners counts the waiting messages of the groups that have an owner. A [Team] owns its own, unless it names somebody.
func (gs Groups) Owners(ctx context.Context) (counts map[Ownership]int64, err error) {
	err = gs.db.read(ctx, "listing owners", func(t *tx) error {
		s, err := newSearch(t, "")
		if err != nil {
			return err
		}
		roots := map[string]bool{}
		for _, b := range s.bins {
			roots[b.root] = true
		}
		ownerOf := loadOwners(t, slices.Collect(maps.Keys(roots)))
		counts = map[Ownership]int64{}
		for at, n := range s.buckets {
			b := s.bins[at.bin]
			if owner := ownerOf(b.root, t.teamOf(b.source())); owner != "" {
				counts[Ownership{b.broker, b.drainedQueue, owner}] += n
			}
		}
		return nil
	})
	return counts, err
}

// loadOwners returns a function that names the owner of one of these groups within a team.
func loadOwners(t *tx, ids []string) func(group, team string) string {
	records := groupsByID(t, ids)
	var stored map[string]groupNotes
	bins := map[string][]*namedBin{}
	if t.hasTeams() {
		stored = loadSettings[groupNotes](t, notesKeys(ids)...)
		for _, b := range binsOfGroups(t, ids...) {
			bins[b.root] = append(bins[b.root], b)
		}
	}
	return func(group, team string) string {
		g := records[group]
		switch {
		case g == nil:
			return team
		case !t.hasTeams():
			return g.Notes.Owner
		}
		return cmp.Or(stored[failuredb.PrefixNotes+group].withFormer(t, g, bins[group]).of(t, team).Owner, team)
	}
}
