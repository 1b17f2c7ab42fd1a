package incident

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// writeDelay is how long writes must fail before that is announced. It outlasts the restart of a database.
const writeDelay = time.Minute

// WriteOutage raises an incident while a server cannot write to its database. The usual list of incidents is kept in
// that database, so this one lives in memory. It is not safe for concurrent use.
type WriteOutage struct {
	Host string // of the server; may be empty

	list                        List
	failingSince, lastFailureAt time.Time // the first and the last of a run of failed writes
}

// Observe takes the reason why the server cannot write now, or nil. A disk that is nearly full takes a write now and
// then, so a short recovery neither restarts the delay nor ends the incident.
func (o *WriteOutage) Observe(err error, now time.Time) {
	o.list.Prune(now)
	if err == nil {
		if now.Sub(o.lastFailureAt) >= endDelay {
			o.failingSince = time.Time{}
		}
		o.list.Clear(CannotWrite, now)
		return
	}
	if o.failingSince.IsZero() {
		o.failingSince = now
	}
	o.lastFailureAt = now
	if o.list.Open[CannotWrite] != nil || now.Sub(o.failingSince) >= writeDelay {
		o.list.Raise(CannotWrite, CannotWrite, OfWriteError(o.Host, err), now)
	}
}

// Subscribe adds a receiver of notifications to the open incident, if there is one.
func (o *WriteOutage) Subscribe(receiver string) {
	if e := o.list.Open[CannotWrite]; e != nil {
		e.Tell(receiver, e.Told[receiver]) // keeps what the receiver has been sent already
	}
}

// Entries returns the incidents for which a notification may still be due, the oldest first.
func (o *WriteOutage) Entries() []*Entry { return o.list.Entries() }

// OfWriteError returns the incident of a server that cannot write. Its text has the cause, without any password that
// the database's client has quoted. The host may be empty.
func OfWriteError(host string, err error) Incident {
	const longestCause = 500
	cause := textfmt.WithoutCredentials(err.Error())
	cause = strings.Join(strings.Fields(cause), " ")
	cause = strings.TrimPrefix(cause, "store: ")
	if len(cause) > longestCause {
		cause = strings.ToValidUTF8(cause[:longestCause], "") + "…"
	}
	server := "Serve"
	if host != "" {
		server = "Serve on " + host
	}
	return Incident{Kind: CannotWrite, Text: server + " cannot write, so other alarms may not come. The cause: " + cause}
}
