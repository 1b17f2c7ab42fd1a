package storetest

import (
	"fmt"
	"strings"
)

// Status says how a case ended. The set is closed.
type Status string

// The statuses.
const (
	// Passed: the promise is kept.
	Passed Status = "passed"

	// Failed: the promise is broken, or the case could not find out.
	Failed Status = "failed"

	// NotForStore: the case was not run; Outcome.Why says why.
	NotForStore Status = "not for this store"
)

// Outcome is the result of one case.
type Outcome struct {
	// Topic and Case name the promise. Together they are unique and the same
	// for every store.
	Topic string
	Case  string

	Status Status

	// Why says why a case was not run.
	Why string

	test finishedTest // of a case that was run
}

// finishedTest is a [testing.T] that has ended.
type finishedTest interface {
	Failed() bool
	Skipped() bool
}

// Result holds the outcomes of one [Run].
type Result struct {
	// Name is Env.Name.
	Name string

	// Outcomes has every case in the order of the suite, except those that the
	// flags of go test left out.
	Outcomes []Outcome
}

// Count counts the cases of one status.
func (r *Result) Count(s Status) int {
	n := 0
	for _, o := range r.Outcomes {
		if o.Status == s {
			n++
		}
	}
	return n
}

// Table shows results side by side: a row for each store, and below it the cases that did not pass. The columns are the
// same in every table.
func Table(results ...Result) string {
	var text strings.Builder
	fmt.Fprintf(&text, "%-24s %6s  %6s  %s\n", "store", "passed", "failed", "not for this store")
	for _, r := range results {
		fmt.Fprintf(&text, "%-24s %6d  %6d  %18d\n", r.Name, r.Count(Passed), r.Count(Failed), r.Count(NotForStore))
	}
	for _, r := range results {
		for _, o := range r.Outcomes {
			if o.Status != Passed {
				fmt.Fprintf(&text, "%s: %s: %s/%s %s\n", r.Name, o.Status, o.Topic, o.Case, o.Why)
			}
		}
	}
	return text.String()
}

// finalOutcomes sets the status of each outcome from its finished test, and drops the cases that go test has left out.
func finalOutcomes(outcomes []Outcome) (concluded []Outcome) {
	for _, o := range outcomes {
		switch {
		case o.Status == NotForStore: // never started, and its status is final
		case o.test == nil: // left out by -run or -failfast
			continue
		case o.test.Failed():
			o.Status = Failed
		case o.test.Skipped():
			o.Status = NotForStore
			o.Why = "skipped by a function of Env"
		default:
			o.Status = Passed
		}
		o.test = nil
		concluded = append(concluded, o)
	}
	return concluded
}
