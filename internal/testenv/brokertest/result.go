package brokertest

// Status is how a case ended. The set is closed.
type Status string

// The statuses.
const (
	// Passed: the promise is kept.
	Passed Status = "passed"

	// Failed: the promise is broken, or the case could not find out.
	Failed Status = "failed"

	// NotForBroker: the case was not run; Outcome.Cause and Outcome.Why say why.
	NotForBroker Status = "not for this broker"
)

// Cause is why a case was not run. The set is closed.
type Cause string

// The causes.
const (
	// Undeclared: the broker lacks what the case needs. If that is the capability Delay, Hold, Replies or Stamp, the
	// topic "capabilities" proves the refusal.
	Undeclared Cause = "undeclared"

	// Declared: the case proves a refusal, and the broker declares the capability. Another case proves that it works.
	Declared Cause = "declared"

	// NotGiven: the author of the Env did not supply what the case needs. Nothing is proven in its place.
	NotGiven Cause = "not given"

	// Skipped: a function of the Env skipped the case. Nothing is proven in its
	// place.
	Skipped Cause = "skipped"
)

// Outcome is the result of one case.
type Outcome struct {
	// Topic and Case name the promise. Together they are unique and the same
	// for every broker: a row in a table of brokers.
	Topic string
	Case  string

	Status Status

	// Cause and Why say why the case was not run, for programs and for people.
	// They are empty for a case that was.
	Cause Cause
	Why   string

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

	// Broker is the product and version that sessions declared. It is empty if no session declared them.
	Broker string

	// Outcomes has every case in the order of the suite, except those that the
	// flags of go test left out.
	Outcomes []Outcome

	// Whole says that no case was left out.
	Whole bool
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

// conclude sets the status of each case, and leaves out those that go test did not run. It is called after all have
// ended, so that late failures from a cleanup or the race detector count too.
func conclude(outcomes []Outcome) (concluded []Outcome) {
	for _, o := range outcomes {
		switch {
		case o.Status == NotForBroker: // decided before the run
		case o.test == nil: // left out by -run or -failfast
			continue
		case o.test.Failed():
			o.Status = Failed
		case o.test.Skipped():
			o.Status = NotForBroker
			o.Cause = Skipped
			o.Why = "skipped by a function of Env"
		default:
			o.Status = Passed
		}
		o.test = nil
		concluded = append(concluded, o)
	}
	return concluded
}
