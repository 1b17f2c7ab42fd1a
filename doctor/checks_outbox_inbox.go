package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/topology"
)

// storeChecks inspect an outbox, an inbox and what is set aside.
var storeChecks = []Check{
	{
		ID: "HF100", Title: "outbox rows that wait too long", Needs: SourceStore, Runbook: confirmRunbook,
		Find: func(f *Facts) (found []Finding) {
			limit := f.Limits.WithDefaults().OutboxAge
			for _, g := range f.Store.Outbox.Groups {
				if g.State != store.Pending || g.Oldest < limit || isMissingOrForbidden(g.Class) {
					continue
				}
				found = append(found, Finding{
					Severity: Error, Subject: f.destinationSubject(g.Destination),
					Summary:  fmt.Sprintf("%s to be published; the oldest should have gone %s ago", countWaiting(int64(g.Count), "row"), g.Oldest.Round(time.Second)),
					Evidence: truncateList(append([]string{fmt.Sprintf("%d rows pending, last failure: %s", g.Count, cmp.Or(string(g.Class), "none"))}, f.relayEvidence()...)),
					Notice:   "the data is saved, but nobody hears of it: these events have not been sent",
					Remedy:   []string{"See what holds them back, and whether a relay is running:", "holdfast outbox status", "See whether RabbitMQ blocks publishers:", "rabbitmq-diagnostics alarms"},
					Limits:   "the rows can belong to any service that shares the table",
				})
			}
			return found
		},
	},
	{
		ID: "HF101", Title: "outbox rows that a relay took and never finished", Needs: SourceStore, Runbook: confirmRunbook,
		Find: func(f *Facts) (found []Finding) {
			limit := f.Limits.WithDefaults().OutboxAge
			for _, g := range f.Store.Outbox.Groups {
				if g.State != store.Publishing || g.Oldest < limit {
					continue
				}
				found = append(found, Finding{
					Severity: Error, Subject: f.destinationSubject(g.Destination),
					Summary:  fmt.Sprintf("a relay took %s %s ago and never said what became of them", count(int64(g.Count), "row"), g.Oldest.Round(time.Second)),
					Evidence: truncateList(append([]string{fmt.Sprintf("%d rows publishing, last failure: %s", g.Count, cmp.Or(string(g.Class), "none"))}, f.relayEvidence()...)),
					Notice:   "nobody knows whether these events were sent",
					Remedy:   []string{"Start a relay: it takes these rows over at once.", "holdfast outbox status", "See whether RabbitMQ blocks publishers:", "rabbitmq-diagnostics alarms"},
					Limits:   "a relay whose broker blocks publishers can still be at work on them",
				})
			}
			return found
		},
	},
	{
		ID: "HF102", Title: "outbox rows that failed", Needs: SourceStore, Runbook: confirmRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, g := range f.Store.Outbox.Groups {
				if g.State != store.Failed {
					continue
				}
				found = append(found, Finding{
					Severity: Error, Subject: fmt.Sprintf("%s, class %q", f.destinationSubject(g.Destination), g.Class),
					Summary:  fmt.Sprintf("%s could not be published; the oldest is %s old", count(int64(g.Count), "row"), formatAge(g.Oldest)),
					Evidence: []string{fmt.Sprintf("%d rows of class %q", g.Count, g.Class)},
					Notice:   "these events are not sent until somebody acts",
					Remedy: []string{
						cmp.Or(classRemedies[g.Class], "Read the error of one: holdfast outbox list"),
						fmt.Sprintf("holdfast outbox rearm --class %s --destination %s", g.Class, textfmt.ShellWord(g.Destination)),
					},
				})
			}
			return found
		},
	},
	{
		ID: "HF103", Title: "outbox rows that wait while no relay runs", Needs: SourceStore, Runbook: confirmRunbook,
		Find: func(f *Facts) []Finding {
			waiting := int64(0)
			oldest := time.Duration(0)
			for _, g := range f.Store.Outbox.Groups {
				if g.State == store.Pending || g.State == store.Publishing {
					waiting += int64(g.Count)
					oldest = max(oldest, g.Oldest)
				}
			}
			for _, r := range f.Store.Outbox.Relays {
				if f.sinceSeen(r) < maxRelaySilence {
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
		},
	},
	{
		ID: "HF106", Title: "open transaction that holds outbox rows back", Needs: SourceStore, Runbook: confirmRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, b := range f.Store.Outbox.Blockers {
				if b.Age < f.Limits.WithDefaults().OutboxAge {
					continue
				}
				if b.PID == 0 { // a prepared transaction has no process
					found = append(found, preparedTransactionFinding(f, b))
					continue
				}
				found = append(found, Finding{
					Severity: Error, Subject: fmt.Sprintf("transaction of process %d on %s", b.PID, f.Store.Name),
					Summary:  fmt.Sprintf("it wrote to the outbox %s ago and is still open", b.Age.Round(time.Second)),
					Evidence: []string{fmt.Sprintf("user %q, application %q, %s", b.User, b.Application, b.State), "last statement: " + b.Query},
					Notice:   "the events that it wrote are not sent before it commits; all others are",
					Remedy: []string{
						"Find out whose it is and whether it still works: it can be a long batch. If it hangs, end it:",
						fmt.Sprintf("psql -c 'SELECT pg_terminate_backend(%d)'", b.PID),
					},
					Limits: "it may still commit",
				})
			}
			return found
		},
	},
	{
		ID: "HF107", Title: "outbox destination that no relay can publish to", Needs: SourceStore, Runbook: confirmRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, w := range f.Store.Outbox.Waiting(f.storeNow()) {
				why := destinationRemedies[w.State]
				if why == "" || mayBeTransient(w, f.storeNow()) {
					continue
				}
				found = append(found, Finding{
					Severity: Error, Subject: f.destinationSubject(w.Destination),
					Summary:  fmt.Sprintf("%s for it: %s", countWaiting(int64(w.Rows), "row"), why),
					Evidence: []string{fmt.Sprintf("%s since %s, the oldest row for %s", w.State, w.Since.UTC().Format(time.RFC3339), formatAge(w.Oldest))},
					Notice:   "the events for this destination are not sent; all others are",
					Remedy:   []string{"holdfast outbox status", "If the relay's user may not write there, grant it. Services that share a table need a relay that may write for all of them."},
				})
			}
			return found
		},
	},
	{
		ID: "HF108", Title: "tables that this version cannot use", Needs: SourceStore, Runbook: confirmRunbook,
		Find: func(f *Facts) []Finding {
			if f.Store.Err == nil {
				return nil
			}
			remedy := "holdfast migrate"
			if errors.Is(f.Store.Err, store.ErrRefused) {
				remedy = "Grant what is named above to the relay's user."
			}
			return []Finding{{
				Severity: Error, Subject: "tables of " + f.Store.Name, Summary: "this version of Holdfast cannot use them",
				Evidence: truncateList(strings.Split(f.Store.Err.Error(), "\n")),
				Notice:   "relays do not start, and services that add to the outbox fail",
				Remedy:   []string{remedy},
			}}
		},
	},
	{
		ID: "HF110", Title: "inbox that forgets messages while they are parked", Needs: SourceStore, Runbook: "duplicate-delivery.md",
		Find: func(f *Facts) (found []Finding) {
			for _, i := range f.Store.Inboxes {
				oldest, where := f.oldestParked(func(queue string) bool { return f.usesInbox(queue, i.Consumer) })
				if i.Count == 0 || i.Oldest >= oldest {
					continue
				}
				found = append(found, Finding{
					Severity: Warning, Subject: fmt.Sprintf("inbox of %q", i.Consumer),
					Summary:  fmt.Sprintf("it remembers %s, and a parked message is %s old: a replay can apply it twice", formatAge(i.Oldest), formatAge(oldest)),
					Evidence: []string{fmt.Sprintf("the oldest record is from %s ago", i.Oldest.Round(time.Second)), fmt.Sprintf("the oldest parked message is in %s", where)},
					Notice:   "after a replay, something is done twice",
					Remedy:   []string{"Prune it with inbox.KeepPruned or holdfast inbox prune, which keep what a parked message can need.", "Check older messages before you replay them."},
					Limits:   "the doctor matches queues to an inbox by name, manifest and --queue; an inbox that is younger than the message has forgotten nothing",
				})
			}
			return found
		},
	},
	{
		ID: "HF111", Title: "old outbox rows or inbox records that nobody removes", Needs: SourceStore, Runbook: "duplicate-delivery.md",
		Find: func(f *Facts) (found []Finding) {
			limit := f.Limits.WithDefaults().Kept
			if oldest := f.Store.Outbox.OldestPublished; oldest > limit {
				found = append(found, Finding{
					Severity: Warning, Subject: "published rows of " + f.Store.Name,
					Summary:  fmt.Sprintf("the oldest was published %s ago and is still there", formatAge(oldest)),
					Evidence: truncateList(f.relayEvidence()),
					Notice:   "nothing yet; the table grows until the disk is full",
					Remedy:   []string{"Grant DELETE on the outbox to the relay's user, so that relays remove old rows. To remove them now:", "holdfast outbox prune"},
					Limits:   "somebody may keep them on purpose (holdfast relay --keep)",
				})
			}
			if len(f.storedElsewhere()) > 0 {
				return found // a failure store that we cannot read may have messages of any age, which need the records
			}
			parked, where := f.oldestParked(func(string) bool { return true })
			for _, i := range f.Store.Inboxes {
				longestWait := parked
				for _, g := range f.Store.Asides {
					if g.Consumer == i.Consumer {
						longestWait = max(longestWait, g.Oldest)
					}
				}
				if i.Oldest <= limit+longestWait {
					continue
				}
				found = append(found, Finding{
					Severity: Warning, Subject: fmt.Sprintf("records of %q in the inbox", i.Consumer),
					Summary:  fmt.Sprintf("the oldest is from %s ago, and the doctor saw no message that needs it", formatAge(i.Oldest)),
					Evidence: []string{fmt.Sprintf("the oldest message that is parked or set aside waits for %s %s", longestWait.Round(time.Second), where)},
					Notice:   "nothing yet; the table grows until the disk is full",
					Remedy:   []string{"Run inbox.KeepPruned beside the consumer, or holdfast inbox prune every hour. If it runs, its log says why it removes nothing."},
					Limits:   "it may keep them for longer on purpose (inbox.Retention)",
				})
			}
			return found
		},
	},
	{
		ID: "HF115", Title: "messages that were set aside long ago", Needs: SourceStore, Runbook: orderRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, g := range f.Store.Asides {
				if g.Oldest < f.Limits.WithDefaults().ParkedAge {
					continue
				}
				found = append(found, Finding{
					Severity: Warning, Subject: fmt.Sprintf("set aside by %q for %q, type %q", g.Consumer, g.Reason, g.Type),
					Summary:  fmt.Sprintf("%s; the oldest was set aside %s ago", countWaiting(int64(g.Count), "message"), formatAge(g.Oldest)),
					Evidence: []string{fmt.Sprintf("%d messages; the newest was set aside %s ago", g.Count, g.Newest.Round(time.Second))},
					Notice:   "something is stuck in an old state: the event that should change it came too early, and waits",
					Remedy:   []string{"holdfast setaside list --consumer " + textfmt.ShellWord(g.Consumer), "holdfast setaside replay --consumer " + textfmt.ShellWord(g.Consumer) + " --reason " + textfmt.ShellWord(g.Reason)},
				})
			}
			return found
		},
	},
	{
		ID: "HF116", Title: "clock of the database that is wrong", Needs: SourceStore, Runbook: orderRunbook,
		Find: func(f *Facts) []Finding {
			limit := f.Limits.WithDefaults().ClockSkew
			if !f.Store.Known || f.Store.Clock.Abs() <= limit {
				return nil
			}
			evidence := []string{fmt.Sprintf("the database is %v %s", f.Store.Clock.Abs().Round(time.Millisecond), aheadOrBehind(f.Store.Clock))}
			if broker, known := f.brokerSkew(); known {
				evidence = append(evidence, fmt.Sprintf("the broker is %v %s", broker.Abs().Round(time.Second), aheadOrBehind(broker)))
			}
			return []Finding{{
				Severity: Warning, Subject: "clock of " + f.Store.Name,
				Summary:  fmt.Sprintf("it is %v %s", f.Store.Clock.Abs().Round(time.Second), aheadOrBehind(f.Store.Clock)),
				Evidence: evidence,
				Notice:   "delayed rows are sent too early or too late, and times in logs do not fit together",
				Remedy:   []string{"Find out which clock is wrong, and synchronise it with a time server:", "chronyc tracking"},
				Limits:   "relays do not rely on this clock, so it causes no duplicates",
			}}
		},
	},
}

// isMissingOrForbidden reports whether rows failed because their destination is missing, or the relay may not write to
// it. HF107 reports such destinations.
func isMissingOrForbidden(c store.Class) bool {
	return c == store.ClassMissing || c == store.ClassPermission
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
		lines = append(lines, fmt.Sprintf("relay %q with %d lanes, seen %s ago", r.Name, lanes, f.sinceSeen(r).Round(time.Second)))
	}
	if len(lines) == 0 {
		lines = append(lines, "no relay has ever run, or all were stopped")
	}
	return lines
}

// storeNow returns when the outbox was read. [Facts].Now can be minutes later, because inspecting a broker can take
// that long.
func (f *Facts) storeNow() time.Time { return cmp.Or(f.Store.At, f.Now) }

// sinceSeen is the time since a relay's last heartbeat, by the database's clock, which timestamps the
// heartbeats.
func (f *Facts) sinceSeen(r store.Relay) time.Duration {
	return max(f.storeNow().Add(f.Store.Clock).Sub(r.SeenAt), 0)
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

// preparedTransactionFinding reports a two-phase transaction that was never committed or rolled back.
func preparedTransactionFinding(f *Facts, b store.Blocker) Finding {
	name := "'" + strings.ReplaceAll(b.Application, "'", "''") + "'" // Application has its name; quote that for SQL
	return Finding{
		Severity: Error, Subject: fmt.Sprintf("prepared transaction %s on %s", name, f.Store.Name),
		Summary:  fmt.Sprintf("it wrote to the outbox %s ago and waits for COMMIT PREPARED", b.Age.Round(time.Second)),
		Evidence: []string{fmt.Sprintf("user %q; no process has it open, and a restart of the database does not end it", b.User)},
		Notice:   "the events that it wrote are not sent before it commits; all others are",
		Remedy: []string{
			"Ask whoever coordinates it for the outcome: all databases of this transaction need the same. Then type one of these:",
			"psql -c " + textfmt.ShellWord("COMMIT PREPARED "+name),
			"psql -c " + textfmt.ShellWord("ROLLBACK PREPARED "+name),
		},
		Limits: "the doctor cannot know the right outcome",
	}
}

// destinationRemedies has the fix for each state of a [store.Waiting]: a relay's word for why it cannot publish to the
// destination, or the class of failure of some rows.
var destinationRemedies = map[string]string{
	"missing":                     classRemedies[store.ClassMissing],
	"forbidden":                   classRemedies[store.ClassPermission],
	"tripped":                     "it takes no messages: bind a queue to it, or make room in the queues that are bound",
	"blocked":                     "the broker accepts no messages: free memory or disk",
	string(store.ClassUnrouted):   classRemedies[store.ClassUnrouted],
	string(store.ClassRefused):    classRemedies[store.ClassRefused],
	string(store.ClassPermission): classRemedies[store.ClassPermission],
}

// mayBeTransient reports whether a destination has refused rows for so short a time that this may end by itself, as
// when a queue is full for a moment, or is about to be bound.
func mayBeTransient(w store.Waiting, now time.Time) bool {
	canEndByItself := w.State == "blocked" || store.Class(w.State).OfSome()
	return canEndByItself && now.Sub(w.Since) < maxRelaySilence
}

// oldestParked returns the age of the oldest message that waits for a person, in a parked queue on any broker or in the
// failure store, and says where it is. It considers only the messages of the work queues that includes accepts. Both
// results are zero if there is no such message whose age is known.
func (f *Facts) oldestParked(includes func(queue string) bool) (oldest time.Duration, where string) {
	oldest, where = f.oldestStored(includes)
	if f.Broker != nil {
		for i := range f.Broker.Survey.Sources {
			if s := &f.Broker.Survey.Sources[i]; includes(s.Queue) && s.Parked > 0 && s.ParkedOldest > oldest {
				oldest = s.ParkedOldest
				where = "the parked queue of " + sourceSubject(s)
			}
		}
	}
	if f.RabbitMQ == nil {
		return oldest, where
	}
	for _, v := range f.vhosts() {
		for i := range v.queues {
			q := &v.queues[i]
			if v.roles[q.Name] != RoleParked || q.Messages == 0 || !includes(strings.TrimSuffix(q.Name, topology.ParkedSuffix)) {
				continue
			}
			if since, known := f.waitingSince(q); known && f.Now.Sub(since) > oldest {
				oldest = f.Now.Sub(since)
				where = v.subject("queue", q.Name)
			}
		}
	}
	return oldest, where
}
