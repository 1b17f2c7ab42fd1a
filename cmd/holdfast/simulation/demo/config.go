package demo

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// The number of orders. More than MaxOrders would take longer than a minute.
const (
	DefaultOrders = 300
	MaxOrders     = 20_000
)

// Config configures the demo.
type Config struct {
	// Orders is how many orders the shop sends, up to [MaxOrders]. 0 means as many as in the earlier run that wrote the
	// ledger, or else [DefaultOrders].
	Orders int

	// Ledger is the path of the file in which the demo records what was done for each order. A missing file is created.
	Ledger string

	// Store is the database that takes the parked orders: those that have finally failed. The demo creates its tables.
	Store *failures.Store

	// ConsoleURL is the address of the web console, to which the consumer sends its reports. If it is set, the demo
	// also polls the queue's counters for the console.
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

	// Pause is the time that a person gets to read an announcement about the failed orders or their replay.
	Pause time.Duration
}

// InteractivePace is the pace for a person who watches.
func InteractivePace() Pace {
	return Pace{
		Arrivals: 4 * time.Second, Work: 20 * time.Millisecond,
		Outage: 3 * time.Second, Pause: 1800 * time.Millisecond,
	}
}

// ScriptPace is the pace for a script. It adds no waits, except for a short outage.
func ScriptPace() Pace { return Pace{Outage: 1500 * time.Millisecond} }

func (c Config) validate() error {
	if c.Orders < 0 || c.Orders > MaxOrders {
		return fmt.Errorf("demo: the number of orders must be 1 to %d, not %d", MaxOrders, c.Orders)
	}
	return nil
}

// chargeTime returns the time to charge one of n orders. With many orders it is less than Work, so that the concurrent
// handlers can charge them all in half the time over which they arrive.
func (p Pace) chargeTime(n int) time.Duration {
	return min(p.Work, p.Arrivals*concurrency/time.Duration(2*n))
}
