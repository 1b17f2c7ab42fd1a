package failures

import "context"

// HasEarlierRelease reports whether a message of the queue has failed in another release, before any failed in this one.
// The store knows of no release in which nothing has failed.
func (gs Groups) HasEarlierRelease(ctx context.Context, in Source, release string) (found bool, err error) {
	err = gs.db.read(ctx, "finding an earlier release", func(t *tx) error {
		first := queryColumn[string](t, `SELECT b.first_release FROM {bins} b JOIN {places} p ON p.id = b.place
			WHERE b.queue = $1 AND p.broker = $2 AND b.first_release NOT IN ('', $3) ORDER BY b.first_at LIMIT 1`, in.Queue, in.Broker, UnknownRelease)
		found = t.scope.has(in) && len(first) > 0 && first[0] != release
		return nil
	})
	return found, err
}
