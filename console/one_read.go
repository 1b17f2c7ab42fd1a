package console

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// inOneSnapshot makes all of a handler's queries use one snapshot of the database, which saves most round trips. It is
// for routes that write nothing. A request with a filter keeps its separate transactions, because its search could hold
// the connection for long.
func (r route) inOneSnapshot() route {
	run := r.run
	r.run = func(rc *requestContext) (result any, err error) {
		if rc.params.filter() != "" {
			return run(rc)
		}
		outer := rc.ctx
		shared, end := sqldb.ShareRead(outer)
		rc.ctx = shared
		defer func() {
			rc.ctx = outer
			err = cmp.Or(end(), err)
		}()
		// If a query of the shared read fails, only end reports that. The deferred function therefore prefers its error.
		err = sqldb.Together(shared, func() (err error) {
			result, err = run(rc)
			return err
		})
		return result, err
	}
	return r
}
