package failures

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/filter"
)

// Compared returns, by number, the values that f compares in some listed messages, as in `body.tenant is "south"`.
// It is for the sample of a preview. It shows no hidden value, and nothing outside [Store.WithBodiesOf].
func (ms Messages) Compared(ctx context.Context, f Filter, listed []Summary) (map[int64]string, error) {
	root := &filter.Node{Children: f.parts()}
	if len(listed) == 0 || !root.Contains(readsValues) {
		return nil, nil
	}
	values := map[int64]string{}
	err := ms.db.read(ctx, "reading compared values", func(t *tx) error {
		s, err := newSearch(t, "state:all")
		if err != nil {
			return err
		}
		for _, m := range listed {
			s.eachVisible(t, []int64{m.Number}, func(seq int64, b *namedBin, seen *filter.Message) {
				if t.bodies.has(b.source()) {
					values[seq] = seen.Compared(root)
				}
			})
		}
		return nil
	})
	return values, err
}
