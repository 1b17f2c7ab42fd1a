package storetest

import "testing"

// topic is a group of cases. Topics run one after the other, and the cases of a topic run in parallel.
type topic struct {
	name  string
	cases []testCase
}

// testCase checks one promise of package store.
type testCase struct {
	name       string
	run        func(*fixture)
	rowLocks   bool // only for databases that lock single rows
	wholeLocks bool // only for databases in which a writer locks everything
	unmigrated bool // starts without tables
}

// Run runs the suite on env as subtests of t, and returns the outcome of each case. All have ended when Run returns, and
// the log has their [Table]. A fault in env itself ends t.
func Run(t *testing.T, env Env) Result {
	t.Helper()
	env.check(t)
	result := Result{Name: env.Name}
	for _, topic := range topics() {
		outcomes := make([]Outcome, len(topic.cases))
		t.Run(topic.name, func(t *testing.T) { topic.run(t, &env, outcomes) })
		result.Outcomes = append(result.Outcomes, finalOutcomes(outcomes)...)
	}
	t.Logf("\n%s", Table(result))
	return result
}

func topics() []topic {
	return []topic{
		{"schema", schemaCases},
		{"add", addCases},
		{"content", contentCases},
		{"claim", claimCases},
		{"order", orderCases},
		{"lease", leaseCases},
		{"record", recordCases},
		{"takeover", takeoverCases},
		{"look", pollCases},
		{"status", statusCases},
		{"list", listCases},
		{"rearm", rearmCases},
		{"prune", pruneCases},
		{"inbox", inboxCases},
		{"inbox_work", inboxWorkCases},
		{"mark", markCases},
		{"setaside", asideCases},
		{"isolation", isolationCases},
		{"ends", shutdownCases},
		{"foreign", foreignCases},
	}
}

// run starts the cases of a topic that apply to this store, and fills in outcomes. The cases are parallel subtests, so
// they go on after run has returned, until the end of t.
func (tp *topic) run(t *testing.T, env *Env, outcomes []Outcome) {
	for i, c := range tp.cases {
		o := &outcomes[i]
		o.Topic = tp.name
		o.Case = c.name
		o.Why = c.skipReason(env)
		if o.Why != "" {
			o.Status = NotForStore
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			o.test = t
			t.Parallel()
			c.run(newFixture(t, env, c.unmigrated))
		})
	}
}

// skipReason says why a case does not apply to this store, or returns "" if it does.
func (c *testCase) skipReason(env *Env) string {
	switch {
	case c.rowLocks && env.LocksWhole:
		return "a writer locks the whole database"
	case c.wholeLocks && !env.LocksWhole:
		return "a writer locks rows"
	}
	return ""
}
