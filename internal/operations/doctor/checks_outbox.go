package doctor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// A service writes its events as rows of the outbox, a table, in the same transaction as its data. A relay claims
// pending rows, and publishes each to its destination, such as an exchange. If that stops, the service sees no error.
// These checks find rows that do not get out, and the reason.

// findLateRows finds pending rows that are overdue. It leaves those of a missing or forbidden destination to HF107. The
// outbox counts its rows in groups, by state, destination and the class of their last failure.
func findLateRows(f *Facts) (found []Finding) {
	limit := f.Limits.WithDefaults().OutboxAge
	for _, group := range f.Store.Outbox.Groups {
		if group.State != store.Pending || group.Oldest < limit || isMissingOrForbidden(group.Class) {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: f.destinationSubject(group.Destination),
			Summary:  fmt.Sprintf("%s to be published; the oldest should have gone %s ago", countWaiting(int64(group.Count), "row"), group.Oldest.Round(time.Second)),
			Evidence: truncateList(append([]string{fmt.Sprintf("%d rows pending, last failure: %s", group.Count, cmp.Or(string(group.Class), "none"))}, f.relayEvidence()...)),
			Notice:   "the data is saved, but nobody hears of it: these events have not been sent",
			Remedy:   []string{"See what holds them back, and whether a relay is running:", "holdfast outbox status", "See whether RabbitMQ blocks publishers:", "rabbitmq-diagnostics alarms"},
			Limits:   "the rows can belong to any service that shares the table",
		})
	}
	return found
}

// isMissingOrForbidden reports whether rows failed because their destination is missing, or the relay may not write to
// it.
func isMissingOrForbidden(c store.Class) bool {
	return c == store.ClassMissing || c == store.ClassPermission
}

// findUnfinishedRows finds rows that a relay claimed long ago, and has marked neither as published nor as failed.
func findUnfinishedRows(f *Facts) (found []Finding) {
	limit := f.Limits.WithDefaults().OutboxAge
	for _, group := range f.Store.Outbox.Groups {
		if group.State != store.Publishing || group.Oldest < limit {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: f.destinationSubject(group.Destination),
			Summary:  fmt.Sprintf("a relay took %s %s ago and never said what became of them", count(int64(group.Count), "row"), group.Oldest.Round(time.Second)),
			Evidence: truncateList(append([]string{fmt.Sprintf("%d rows publishing, last failure: %s", group.Count, cmp.Or(string(group.Class), "none"))}, f.relayEvidence()...)),
			Notice:   "nobody knows whether these events were sent",
			Remedy:   []string{"Start a relay: it takes these rows over at once.", "holdfast outbox status", "See whether RabbitMQ blocks publishers:", "rabbitmq-diagnostics alarms"},
			Limits:   "a relay whose broker blocks publishers can still be at work on them",
		})
	}
	return found
}

// findFailedRows finds rows on which relays have given up.
func findFailedRows(f *Facts) (found []Finding) {
	for _, group := range f.Store.Outbox.Groups {
		if group.State != store.Failed {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: fmt.Sprintf("%s, class %q", f.destinationSubject(group.Destination), group.Class),
			Summary:  fmt.Sprintf("%s could not be published; the oldest is %s old", count(int64(group.Count), "row"), formatAge(group.Oldest)),
			Evidence: []string{fmt.Sprintf("%d rows of class %q", group.Count, group.Class)},
			Notice:   "these events are not sent until somebody acts",
			Remedy: []string{
				cmp.Or(classRemedies[group.Class], "Read the error of one: holdfast outbox list"),
				fmt.Sprintf("holdfast outbox rearm --class %s --destination %s", group.Class, textfmt.ShellWord(group.Destination)),
			},
		})
	}
	return found
}

// classRemedies has the fix for each class of failure. It comes before the rows are rearmed, which makes relays try
// them again.
var classRemedies = map[store.Class]string{
	store.ClassUnrouted:   "no queue takes them: bind one to the key that is published",
	store.ClassMissing:    "the exchange does not exist: declare it",
	store.ClassPermission: "the broker refuses them with 403: grant write on the exchange",
	store.ClassRefused:    "the queue is full: make room in it",
	store.ClassExpired:    "they expired before they could be sent: if they no longer matter, do nothing",
	store.ClassUnknown:    "the broker never confirmed them: find out whether they arrived",
}

// maxRelaySilence is how long a relay may be silent. It sends a heartbeat every second, and counts as
// dead after its lease, 15 s by default.
const maxRelaySilence = time.Minute

// findMissingRelay reports that rows have waited for some time, and no relay has sent a heartbeat lately.
func findMissingRelay(f *Facts) []Finding {
	waiting := int64(0)
	oldest := time.Duration(0)
	for _, group := range f.Store.Outbox.Groups {
		if group.State == store.Pending || group.State == store.Publishing {
			waiting += int64(group.Count)
			oldest = max(oldest, group.Oldest)
		}
	}
	for _, r := range f.Store.Outbox.Relays {
		if f.sinceHeartbeat(r) < maxRelaySilence {
			return nil
		}
	}
	if waiting == 0 || oldest < maxRelaySilence {
		return nil
	}
	return []Finding{{
		Severity: Error, Subject: "relays of " + f.Store.Name,
		Summary:  countWaiting(waiting, "row") + " to be published, and no relay runs",
		Evidence: truncateList(f.relayEvidence()),
		Notice:   "no events are sent, although services save their data without an error",
		Remedy:   []string{"Start a relay:", "holdfast relay"},
	}}
}

// findOpenTransactions finds transactions that wrote to the outbox long ago, and have not ended. The store lists open
// transactions as Blockers, because their rows cannot be published before they commit.
func findOpenTransactions(f *Facts) (found []Finding) {
	for _, tx := range f.Store.Outbox.Blockers {
		if tx.Age < f.Limits.WithDefaults().OutboxAge {
			continue
		}
		if tx.PID == 0 { // a prepared transaction has no process
			found = append(found, preparedTransactionFinding(f, tx))
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: fmt.Sprintf("transaction of process %d on %s", tx.PID, f.Store.Name),
			Summary:  fmt.Sprintf("it wrote to the outbox %s ago and is still open", tx.Age.Round(time.Second)),
			Evidence: []string{fmt.Sprintf("user %q, application %q, %s", tx.User, tx.Application, tx.State), "last statement: " + tx.Query},
			Notice:   "the events that it wrote are not sent before it commits; all others are",
			Remedy: []string{
				"Find out whose it is and whether it still works: it can be a long batch. If it hangs, end it:",
				fmt.Sprintf("psql -c 'SELECT pg_terminate_backend(%d)'", tx.PID),
			},
			Limits: "it may still commit",
		})
	}
	return found
}

// preparedTransactionFinding reports a two-phase transaction that was never committed or rolled back.
func preparedTransactionFinding(f *Facts, tx store.Blocker) Finding {
	name := "'" + strings.ReplaceAll(tx.Application, "'", "''") + "'" // Application has its name; quote that for SQL
	return Finding{
		Severity: Error, Subject: fmt.Sprintf("prepared transaction %s on %s", name, f.Store.Name),
		Summary:  fmt.Sprintf("it wrote to the outbox %s ago and waits for COMMIT PREPARED", tx.Age.Round(time.Second)),
		Evidence: []string{fmt.Sprintf("user %q; no process has it open, and a restart of the database does not end it", tx.User)},
		Notice:   "the events that it wrote are not sent before it commits; all others are",
		Remedy: []string{
			"Ask whoever coordinates it for the outcome: all databases of this transaction need the same. Then type one of these:",
			"psql -c " + textfmt.ShellWord("COMMIT PREPARED "+name),
			"psql -c " + textfmt.ShellWord("ROLLBACK PREPARED "+name),
		},
		Limits: "the doctor cannot know the right outcome",
	}
}

// findUnusableDestinations finds destinations whose rows wait until somebody fixes something on the broker.
func findUnusableDestinations(f *Facts) (found []Finding) {
	for _, waiting := range f.Store.Outbox.Waiting(f.outboxReadAt()) {
		remedy := destinationRemedies[waiting.State]
		if remedy == "" || mayBeTransient(waiting, f.outboxReadAt()) {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: f.destinationSubject(waiting.Destination),
			Summary:  fmt.Sprintf("%s for it: %s", countWaiting(int64(waiting.Rows), "row"), remedy),
			Evidence: []string{fmt.Sprintf("%s since %s, the oldest row for %s", waiting.State, waiting.Since.UTC().Format(time.RFC3339), formatAge(waiting.Oldest))},
			Notice:   "the events for this destination are not sent; all others are",
			Remedy:   []string{"holdfast outbox status", "If the relay's user may not write there, grant it. Services that share a table need a relay that may write for all of them."},
		})
	}
	return found
}

// destinationRemedies has the fix for each state of a [store.Waiting]. The first four are a relay's words for why it
// cannot publish to the destination at all. "tripped" means that it has stopped after repeated refusals. With the next two,
// no relay may take its rows. The others are the classes of failure that may affect only some rows.
var destinationRemedies = map[string]string{
	"missing":                     classRemedies[store.ClassMissing],
	"forbidden":                   classRemedies[store.ClassPermission],
	"tripped":                     "it takes no messages: bind a queue to it, or make room in the queues that are bound",
	"blocked":                     "the broker accepts no messages: free memory or disk",
	store.WaitingElsewhere:        "it belongs to a broker that no relay uses: start a relay there, or move the destination",
	store.WaitingDisputed:         "the relays use different brokers: stop the wrong one",
	string(store.ClassUnrouted):   classRemedies[store.ClassUnrouted],
	string(store.ClassRefused):    classRemedies[store.ClassRefused],
	string(store.ClassPermission): classRemedies[store.ClassPermission],
}

// mayBeTransient reports whether a destination began to refuse rows so recently that this may end by itself. A queue
// may be full for a moment, or be about to get its binding.
func mayBeTransient(w store.Waiting, now time.Time) bool {
	const grace = time.Minute
	affectsOnlySomeRows := store.Class(w.State).AffectsOnlySome()
	canEndByItself := w.State == "blocked" || affectsOnlySomeRows
	return canEndByItself && now.Sub(w.Since) < grace
}

func (f *Facts) destinationSubject(name string) string {
	if name == "" {
		return "outbox of " + f.Store.Name
	}
	return fmt.Sprintf("outbox destination %q", name)
}

// relayEvidence describes each relay. A lane is a partition of the outbox, which one relay at a time leases.
func (f *Facts) relayEvidence() (lines []string) {
	for _, r := range f.Store.Outbox.Relays {
		lanes := 0
		for _, l := range f.Store.Outbox.Leases {
			if l.Relay == r.ID {
				lanes++
			}
		}
		lines = append(lines, fmt.Sprintf("relay %q with %d lanes, seen %s ago", r.Name, lanes, f.sinceHeartbeat(r).Round(time.Second)))
	}
	if len(lines) == 0 {
		lines = append(lines, "no relay has ever run, or all were stopped")
	}
	return lines
}

// outboxReadAt returns when the outbox was read. [Facts].Now can be minutes later, because inspecting a broker can take
// that long.
func (f *Facts) outboxReadAt() time.Time { return cmp.Or(f.Store.At, f.Now) }

// sinceHeartbeat is the time since a relay's last heartbeat, by the database's clock, which timestamps the
// heartbeats.
func (f *Facts) sinceHeartbeat(r store.Relay) time.Duration {
	databaseTime := f.outboxReadAt().Add(f.Store.Clock) // Clock is how far the database's clock is ahead of ours
	return max(databaseTime.Sub(r.SeenAt), 0)
}
