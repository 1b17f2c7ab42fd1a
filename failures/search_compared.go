package failures

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// Compared returns, by number, the values that f compares in some listed messages, as in `body.tenant is "south"`.
// For a few messages it adds their own id, such as body.order_id.
// It is for the sample of a preview. It shows no hidden value, and nothing outside [Store.WithBodiesOf].
func (ms Messages) Compared(ctx context.Context, f Filter, listed []Summary) (map[int64]string, error) {
	const maxNamed = 10
	values, err := ms.comparedByFilter(ctx, f, listed)
	if err != nil || len(listed) == 0 || len(listed) > maxNamed {
		return values, err
	}
	rows, err := storeOn(ms.db).WithinSources(ms.db.bodies.has).Messages.Fields(ctx, listed)
	name := columns.Identifier(rows)
	for number, row := range rows {
		if id := row[name]; id != "" && !strings.Contains(values[number], name+" is") {
			values[number] = joinPresent("; ", values[number], name+" is "+columns.Cell(row, name))
		}
	}
	return values, err
}

func (ms Messages) comparedByFilter(ctx context.Context, f Filter, listed []Summary) (map[int64]string, error) {
	values := map[int64]string{}
	root := &filter.Node{Children: f.parts()}
	if len(listed) == 0 || !root.Contains(readsValues) {
		return values, nil
	}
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
