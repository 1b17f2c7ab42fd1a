package failures

import (
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// WithBodiesOf returns a view of the store for a person who may read the bodies and headers of only the source
// queues that has accepts, as in [Store.WithinSources]. On other queues, a filter with a comparison or with a wildcard
// in a word is an [ErrOutside], because repeated searches could spell out a value. Plans and the audit log hide the
// values that their filters compare.
func (s *Store) WithBodiesOf(has func(Source) bool) *Store {
	db := s.db
	db.bodies = &queueScope{includes: has, outer: db.bodies}
	return storeOn(db)
}

// readsValues reports whether a condition is a comparison, or a word with a wildcard. By repeating such a search, a
// person could spell out a value that they may not read.
func readsValues(c *filter.Node) bool {
	isWildWord := c.Kind == filter.Words && c.Wild()
	return c.Kind == filter.Comparison || isWildWord
}

func (s *messageSearch) checkBodyAccess(t *tx) error {
	for c := range s.root.Conditions() {
		if readsValues(c) {
			for _, b := range s.bins {
				if !t.bodies.has(b.source()) {
					return errorf(ErrOutside, "%.60s reads bodies and headers, which your role may not do in queue %.60q: search for whole words, or name other queues", c.Text, b.queue)
				}
			}
		}
	}
	return nil
}
