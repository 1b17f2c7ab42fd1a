package failures

import "context"

// Ownership says that an owner's groups have waiting messages from a parked or dead-letter queue.
type Ownership struct{ Broker, Queue, Owner string }

// Owners counts the waiting messages of the groups that have an owner.
func (gs Groups) Owners(ctx context.Context) (counts map[Ownership]int64, err error) {
	err = gs.db.read(ctx, "listing owners", func(t *tx) error {
		type row struct {
			Ownership
			source, group string
			n             int64
		}
		var r row
		var rows []row
		var ids []string
		t.Each(`SELECT p.broker, p.queue, b.queue, g.root, t.n FROM {tallies} t JOIN {bins} b ON b.id = t.bin
			JOIN {places} p ON p.id = b.place JOIN {groups} g ON g.id = b.group_id WHERE t.state = 'waiting' AND t.n > 0`,
			nil, sqlArgs{&r.Broker, &r.Queue, &r.source, &r.group, &r.n}, func() { rows, ids = append(rows, r), append(ids, r.group) })
		groups := groupsByID(t, ids)
		counts = map[Ownership]int64{}
		for _, r := range rows {
			if g := groups[r.group]; g != nil && g.Notes.Owner != "" && t.scope.has(r.source) {
				r.Owner = g.Notes.Owner
				counts[r.Ownership] += r.n
			}
		}
		return nil
	})
	return counts, err
}
