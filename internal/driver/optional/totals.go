package optional

import (
	"context"
	"time"
)

// TotalsCounter is a driver whose broker counts what the consumers of a source have done, whoever wrote them.
type TotalsCounter interface {
	Totals(ctx context.Context, queue string) (Totals, error)
}

// Totals are a source's counters. Only their differences mean something. One that a broker lacks stays 0.
// Failure stores keep them as JSON.
type Totals struct {
	// Finished counts acknowledgements, which also follow a failure. Repeats and Copies count such failures.
	Finished int64 `json:",omitempty"`
	Repeats  int64 `json:",omitempty"`
	Copies   int64 `json:",omitempty"`

	// Delivered and Redelivered show the messages that a consumer rejects instead.
	Delivered   int64 `json:",omitempty"`
	Redelivered int64 `json:",omitempty"`

	// These are current numbers: the messages that consumers have, and the copies that wait for another attempt.
	Unsettled int64 `json:",omitempty"`
	Aside     int64 `json:",omitempty"`

	// FirstAttempts says that Finished leaves out the attempts of copies.
	FirstAttempts bool `json:",omitempty"`

	// Recent counts the failures that a broker announces without counting them. It may be nil.
	Recent func(within time.Duration) (repeated, abandoned int64) `json:"-"`

	// Warning says which failures cannot be seen.
	Warning string `json:",omitempty"`
}
