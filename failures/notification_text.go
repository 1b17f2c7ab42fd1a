package failures

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// allowHint names a button of the console.
const allowHint = `If this wait is normal, choose "Allow it" on its page`

// notificationTexts puts the changes of incidents into words.
type notificationTexts struct {
	db               database
	brokers          map[string]*Broker
	site, consoleURL string

	hosts  atomic.Pointer[map[string]string] // as in [incident.Survey]
	mirror *Mirror                           // may be nil
}

// notifications also returns the title of the error that each names, by its id.
func (nt *notificationTexts) notifications(ctx context.Context, due []announcement) (all []Notification, titles map[string]string, err error) {
	errs := make([]incident.MainError, len(due))
	var failed []string
	var secrets sensitive.Rule
	err = nt.db.read(ctx, "reading titles", func(t *tx) error {
		failed = describeFailed(t, due)
		secrets = secretRule(t)
		for i, a := range due {
			if a.OfFailures {
				continue
			}
			errs[i].Group = a.of.Group
			if group := titleGroup(t, a.of); group != "" {
				t.asTeam(a.of.Team, func() { errs[i].Title = notifiedTitle(t, group) })
			}
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	nt.addDeadLetterErrors(ctx, due, errs)
	nt.addHeldErrors(ctx, due, errs)
	titles = map[string]string{}
	all = make([]Notification, len(due))
	for i, a := range due {
		all[i] = nt.notification(a, errs[i], failed[i])
		titles[a.ID] = errs[i].Title
	}
	nt.adviseNoReplayOfSecrets(ctx, secrets, due, titles, all)
	return all, titles, nil
}

// secretLookupTimeout is how long a digest waits to learn which of its queues are secret.
const secretLookupTimeout = 3 * time.Second

// adviseNoReplayOfSecrets corrects the texts of those notifications whose failed messages no replay would send.
func (nt *notificationTexts) adviseNoReplayOfSecrets(ctx context.Context, rule sensitive.Rule, due []announcement, titles map[string]string, all []Notification) {
	ctx, cancel := context.WithTimeout(ctx, secretLookupTimeout)
	defer cancel()
	for i, a := range due {
		title := titles[a.ID]
		hasSecretError := incident.IsSecretTitle(title) || title == "" && a.of.NamedOnlySecrets()
		isSecret, mayBeSecret := nt.coversQueue(ctx, rule, a.of)
		switch {
		case hasSecretError, isSecret:
			all[i].Text = incident.ForSecrets(all[i].Text)
		case mayBeSecret, title == "" && rule.HasKeys():
			all[i].Text = incident.ForSomeSecrets(all[i].Text)
		}
	}
}

// coversQueue reports whether the rule covers all failed messages of an incident, or may do so because a lookup has failed.
func (nt *notificationTexts) coversQueue(ctx context.Context, rule sensitive.Rule, e *incident.Entry) (covers, mayCover bool) {
	if len(e.Sources) != 1 {
		return false, false
	}
	var origins []broker.Origin
	for _, queue := range append([]string{e.Sources[0].Queue}, e.DeadLetterQueues...) {
		if rule.Covers(queue) {
			return true, false
		}
		origins = append(origins, broker.Origin{Queue: queue})
	}
	b := nt.brokers[e.Sources[0].Broker]
	if b == nil {
		return false, false
	}
	match, err := secretnames.New(rule, b.Driver).Match(ctx, origins...)
	return match.Spelling != "", err != nil
}

// subject is the incident as this announcement is about it.
func (a announcement) subject() incident.Incident {
	in := a.of.Incident
	switch {
	case a.OfFailures:
		f := a.of.FailuresOf(a.Kind)
		in.Kind = a.Kind
		in.Text = f.Text
		in.Advice = f.Advice
		in.MayBeLive = f.MayBeLive
		in.Evidence = nil
	case a.Kind == incident.Growing && in.OfGroup():
		in.Kind = incident.Growing
	}
	return in
}

// describeFailed gives each alarm about one queue's failures the number that its page and the commands show.
func describeFailed(t *tx, due []announcement) []string {
	texts := make([]string, len(due))
	sources := sync.OnceValue(func() sourceRecords { return loadSources(t, t.Now) })
	stored := sync.OnceValue(func() *contents.Kept {
		kept := &contents.Kept{}
		backlogs := loadBacklogs(t)
		addOwners(t, backlogs)
		for _, b := range backlogs {
			kept.Add(contents.Backlog(b))
		}
		return kept
	})
	for i, a := range due {
		in := a.subject()
		aboutFailures := in.OfGroup() || in.IsWave() || oneOf(in.Kind, incident.Held, incident.Failing, incident.Braked)
		if !aboutFailures || a.Told.Over || len(in.Sources) != 1 || sources()[in.Sources[0]] == nil {
			continue
		}
		s, _ := sources()[in.Sources[0]].Judge(nil, t.Now)
		stored().Count(&s)
		texts[i] = failedSentences(in, &s)
	}
	return texts
}

// failedSentences returns "" if the queue's number would add nothing to the text of the incident.
func failedSentences(in incident.Incident, s *queuestate.Status) string {
	saidAlready := in.OfGroup() && s.Failed == in.Count && !s.FailedAtLeast
	mayHaveNone := in.MayBeLive && s.Failed < 0
	if s.Failed == 0 || saidAlready || mayHaveNone {
		return ""
	}
	text := joinPresent(". ", "The queue has "+s.FailedMessages(), s.WhyUncounted())
	for _, letters := range s.Unnamed {
		text += ". " + sanitize(letters.String(), maxLine)
	}
	return text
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

func (nt *notificationTexts) notification(a announcement, named incident.MainError, failed string) Notification {
	in := a.subject()
	n := Notification{
		ID: a.ID, Kind: a.Kind, Incident: a.of.ID(), Site: nt.site, Group: named.Group, Plan: in.Plan, Owner: in.Owner, Team: in.Team,
	}.about(sourcesOfIncident(&in))
	if nt.consoleURL != "" {
		n.Link = strings.TrimSuffix(nt.consoleURL, "/") + "/" + a.of.AlarmLink()
	}
	where := sanitize(in.Where(), maxName)
	if where != "" || in.Kind == incident.BrokerLost && a.Told.Over {
		where = joinPresent(" on ", where, nt.shownBroker(n.Broker))
	}
	news := joinPresent(". ", in.Summary(), failed, strings.Join(in.Evidence, ". "), in.Remedy())
	if a.of.MayBeNormal && !a.OfFailures {
		news += ". " + allowHint
	}
	if a.Told.Over {
		news = a.of.Ending()
	}
	isGuess := in.MayBeLive && named.Title == "" // an error that was read in the queue is more than its name
	label := incident.Incident{Kind: a.Kind, MayBeLive: isGuess}.Label()
	n.Text = strings.ToUpper(label) + " " + joinPresent(": ", nt.site, where, joinPresent(" | ", named.Title, news))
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
