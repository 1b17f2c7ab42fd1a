package failures

import "github.com/holdfast-mq/holdfast/internal/database/failuredb"

// These are LIKE patterns for the stored JSON of a plan that edits its messages.
const (
	likePlanWithChanges = `%"changes":%`
	likePlanWithEdit    = `%"edit":%`
)

func (p *planRecord) save(t *tx) {
	t.NextID(counterPlanSaves) // servers poll this counter
	isOpen := !p.Stage.Final() || p.hasUnsettledItems()
	t.Upsert(failuredb.Row{Table: "plans", Key: "id", Replace: "open record"}, p.ID, isOpen, t.EncodeRecord(p))
}

// queryPlans reads plans. rest is the SQL after FROM.
func queryPlans(t *tx, rest string, args ...any) []*planRecord {
	return queryRecords[planRecord](t, `SELECT record FROM {plans} `+rest, args...)
}
