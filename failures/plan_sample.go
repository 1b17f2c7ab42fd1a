package failures

import "context"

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
