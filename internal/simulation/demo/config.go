package demo

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// The number of orders. More than the most would take longer than a minute.
const (
	DefaultOrders = 300
	MaxOrders     = 20_000
)

// Config configures the demo.
type Config struct {
	// Orders is how many orders the shop sends: 1 to 20,000. 0 means 300, or
	// as many as the ledger says if there is one already.
	Orders int

	// Ledger is the path of the ledger. It is made if it is not there.
	Ledger string

	// Store takes the parked orders. The demo creates its tables.
	Store *failures.Store

	// ConsoleURL is where the consumer reports. If it is set, the server also follows the queue.
	ConsoleURL string

	// Pace sets the speed.
	Pace Pace

	// OnStep receives the sentence that announces each step, in order. It may be nil and must not block.
	OnStep func(sentence string)

	// OnExample is given a line about a single order now and then. It may be nil and must not block.
	OnExample func(line string)
}

// Pace sets the speed of the demo. The zero value is the fastest.
type Pace struct {
	// Arrivals is the time over which the orders come in.
	Arrivals time.Duration

	// Work is the time to charge one order.
	Work time.Duration

	// Outage is how long billing is down, from the first order that it fails.
	Outage time.Duration

	// Pause is the time to read a sentence about the store or a plan.
	Pause time.Duration
}

// InteractivePace is the pace for a person who watches.
func InteractivePace() Pace {
	return Pace{
		Arrivals: 4 * time.Second, Work: 20 * time.Millisecond,
		Outage: 3 * time.Second, Pause: 1800 * time.Millisecond,
	}
}

// ScriptPace is the pace for a script: only what must take time does.
func ScriptPace() Pace { return Pace{Outage: 1500 * time.Millisecond} }

func (c Config) validate() error {
	if c.Orders < 0 || c.Orders > MaxOrders {
		return fmt.Errorf("demo: the number of orders must be 1 to %d, not %d", MaxOrders, c.Orders)
	}
	return nil
}

// work returns the time to charge one of n orders. It shrinks so that many orders take no longer than a
// few.
func (p Pace) work(n int) time.Duration {
	return min(p.Work, p.Arrivals*concurrency/time.Duration(2*n))
}
