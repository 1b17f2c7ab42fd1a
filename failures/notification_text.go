package failures

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
	"github.com/holdfast-mq/holdfast/triage"
)

// A digest waits this long for the errors of held messages, and of dead letters.
const (
	heldTitleTimeout       = 3 * time.Second
	deadLetterTitleTimeout = 10 * time.Second
)

// notificationTexts puts the changes of incidents into words.
type notificationTexts struct {
	db               database
	brokers          map[string]*Broker
	site, consoleURL string

	hosts  atomic.Pointer[map[string]string] // as in [incident.Survey]
	mirror *Mirror                           // may be nil
}

func (nt *notificationTexts) notifications(ctx context.Context, due []announcement) (all []Notification, err error) {
	titles := make([]string, len(due))
	var rules redact.Rules
	var failed []string
	err = nt.db.read(ctx, "reading titles", func(t *tx) error {
		rules = loadPolicy(t).Hide.rules()
		failed = describeFailed(t, due)
		for i, a := range due {
			if group := titleGroup(t, a.of); group != "" {
				t.asTeam(a.of.Team, func() { titles[i] = notifiedTitle(t, group) })
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	nt.addDeadLetterTitles(ctx, due, titles)
	ctx, cancel := context.WithTimeout(ctx, heldTitleTimeout)
	defer cancel()
	for i, a := range due {
		if a.Kind == incident.Held || a.Kind == incident.Failing && titles[i] == "" {
			titles[i] = cmp.Or(nt.heldTitle(ctx, a.of.Sources[0], rules), titles[i])
		}
		all = append(all, nt.notification(a, titles[i], failed[i]))
	}
	return all, nil
}

// describeFailed gives each alarm about one queue's failures the number that its page and the commands show.
func describeFailed(t *tx, due []announcement) []string {
	texts := make([]string, len(due))
	sources := sync.OnceValue(func() sourceRecords { return loadSources(t, t.Now) })
	stored := sync.OnceValue(func() *queuestate.Stored {
		counts := &queuestate.Stored{}
		for _, b := range loadBacklogs(t) {
			counts.Add(incident.Source{Broker: b.Broker, Queue: b.Queue}, b.Place, b.Waiting)
		}
		return counts
	})
	for i, a := range due {
		in := a.of.Incident
		aboutFailures := in.OfGroup() || in.IsWave() || oneOf(in.Kind, incident.Held, incident.Failing, incident.Braked)
		if !aboutFailures || a.Told.Over || len(in.Sources) != 1 || sources()[in.Sources[0]] == nil {
			continue
		}
		s, _ := sources()[in.Sources[0]].Judge(nil, t.Now)
		s.SetStored(stored().Of(s.Source))
		if saidAlready := in.OfGroup() && s.Failed == in.Count && !s.FailedAtLeast; s.Failed != 0 && !saidAlready {
			texts[i] = joinPresent(". ", "The queue has "+s.FailedMessages(), s.WhyUncounted())
		}
	}
	return texts
}

// addDeadLetterTitles names the errors of dead letters that stay on their broker, where they may be read unattended.
func (nt *notificationTexts) addDeadLetterTitles(ctx context.Context, due []announcement, titles []string) {
	ctx, cancel := context.WithTimeout(ctx, deadLetterTitleTimeout)
	defer cancel()
	for i, a := range due {
		if nt.mirror != nil && titles[i] == "" && !a.Told.Over && len(a.of.DeadLetterQueues) > 0 {
			titles[i] = nt.mirror.newestTitle(ctx, a.of)
		}
	}
}

// titleGroup returns the group whose error leads the text, or "". The report of a plan has one if the plan has only one.
func titleGroup(t *tx, e *incident.Entry) string {
	if e.IsReport() {
		if p, err := findPlan(t, e.Plan); err == nil && len(p.Groups) == 1 {
			return slices.Collect(maps.Keys(p.Groups))[0]
		}
	}
	if e.IsWave() && e.Group == "" && len(e.DeadLetterQueues) == 0 {
		return latestGroups(t)[e.Sources[0]]
	}
	return e.Group
}

func (nt *notificationTexts) notification(a announcement, title, failed string) Notification {
	in := a.of.Incident
	n := Notification{
		ID: a.ID, Kind: a.Kind, Incident: a.of.ID(), Site: nt.site, Group: in.Group, Plan: in.Plan, Owner: in.Owner, Team: in.Team,
	}.about(sourcesOfIncident(&in))
	if nt.consoleURL != "" {
		n.Link = strings.TrimSuffix(nt.consoleURL, "/") + "/" + in.Link
	}
	where := sanitize(in.Where(), maxName)
	if where != "" || in.Kind == incident.BrokerLost && a.Told.Over {
		where = joinPresent(" on ", where, nt.shownBroker(n.Broker))
	}
	if a.Kind == incident.Growing && in.OfGroup() {
		in.Kind = incident.Growing
	}
	news := joinPresent(". ", in.Summary(), failed, strings.Join(in.Evidence, ". "), in.Remedy())
	if a.Told.Over {
		news = a.of.Ending()
	}
	n.Text = strings.ToUpper(incident.Label(a.Kind)) + " " + joinPresent(": ", nt.site, where, joinPresent(" | ", title, news))
	return n
}

// shownBroker is empty if nothing tells the only broker from those of other serves.
func (nt *notificationTexts) shownBroker(name string) string {
	if hosts := nt.hosts.Load(); hosts != nil && (*hosts)[name] != "" {
		return (*hosts)[name]
	}
	if len(nt.brokers) > 1 {
		return name
	}
	return ""
}

func joinPresent(separator string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), separator)
}

// heldTitle returns the error of one held message without its values, if browsing has no side effects.
func (nt *notificationTexts) heldTitle(ctx context.Context, in incident.Source, rules redact.Rules) (title string) {
	b := nt.brokers[in.Broker]
	if b == nil {
		return ""
	}
	driver, can := b.Driver.(interface {
		broker.Sifter
		broker.Places
	})
	if !can {
		return ""
	}
	titleOf := func(m *broker.Stored) string {
		return sanitize(fingerprint.Of(masked.Of(rules, m).Failure()).Title, maxLine)
	}
	hold := driver.HoldPlace(in.Queue)
	if q, err := readcost.Describe(ctx, driver, hold); err != nil || !q.Empty() && !q.AllowsSample(ctx) {
		return ""
	}
	_, _ = triage.List(ctx, driver, triage.Place{Queue: hold}, triage.ListOptions{Look: 1}, func(m *broker.Stored) error { // the number has to do
		title = titleOf(m)
		return nil
	})
	if title != "" {
		return title
	}
	if found, _ := new(refused.Finder).Find(ctx, driver, in.Queue, nil); found.Example != nil {
		return titleOf(found.Example)
	}
	return ""
}
