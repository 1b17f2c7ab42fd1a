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
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file words the notifications about incidents. Start at [notificationTexts.notifications].

// allowHint is added to an alarm about a wait that may be normal. It names a button on the queue's page in the console.
const allowHint = `If this wait is normal, choose "Allow it" on its page`

// notificationTexts puts the changes of incidents into words. Start at [notificationTexts.notifications].
type notificationTexts struct {
	db               database
	brokers          map[string]*Broker
	site, consoleURL string

	hosts  atomic.Pointer[map[string]string] // what people see in place of each broker's name
	mirror *Mirror                           // reads the dead letters that stay on the broker; may be nil
}

// notifications returns a notification for each announcement. titles has, by the id of each, the error that it names.
func (nt *notificationTexts) notifications(ctx context.Context, due []announcement) (all []Notification, titles map[string]string, err error) {
	mainErrors := make([]incident.MainError, len(due))
	var failedTexts []string
	var secrets sensitive.Rule
	err = nt.db.read(ctx, "reading titles", func(t *tx) error {
		failedTexts = failedCountTexts(t, due)
		secrets = secretRule(t)
		for i, a := range due {
			if a.OfFailures { // it is about dead letters or held messages, whose error is read below
				continue
			}
			mainErrors[i].Group = a.entry.Group
			if group := titleGroup(t, a.entry); group != "" {
				t.asTeam(a.entry.Team, func() { mainErrors[i].Title = notifiedTitle(t, group) })
			}
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	nt.addDeadLetterErrors(ctx, due, mainErrors)
	nt.addHeldErrors(ctx, due, mainErrors)
	titles = map[string]string{}
	all = make([]Notification, len(due))
	for i, a := range due {
		all[i] = nt.notification(a, mainErrors[i], failedTexts[i])
		titles[a.ID] = mainErrors[i].Title
	}
	nt.adviseNoReplayOfSecrets(ctx, secrets, due, titles, all)
	return all, titles, nil
}

// secretLookupTimeout is how long a digest waits to learn which of its queues are secret.
const secretLookupTimeout = 3 * time.Second

// adviseNoReplayOfSecrets corrects the advice to replay, in the notifications about messages that are or may be secret.
// A message is secret if it matches rule, the setting sensitive_keys, and no replay sends such a message. all is
// parallel to due.
func (nt *notificationTexts) adviseNoReplayOfSecrets(ctx context.Context, rule sensitive.Rule, due []announcement, titles map[string]string, all []Notification) {
	ctx, cancel := context.WithTimeout(ctx, secretLookupTimeout)
	defer cancel()
	for i, a := range due {
		title := titles[a.ID]
		wasSecretBefore := title == "" && a.entry.NamedOnlySecrets() // without a new error, go by the earlier ones
		hasSecretError := incident.IsSecretTitle(title) || wasSecretBefore
		isSecret, mayBeSecret := nt.isQueueSecret(ctx, rule, a.entry)
		switch {
		case hasSecretError, isSecret:
			all[i].Text = incident.ForSecrets(all[i].Text)
		case mayBeSecret, title == "" && rule.HasKeys(): // no message was read, so any may have a secret routing key
			all[i].Text = incident.ForSomeSecrets(all[i].Text)
		}
	}
}

// isQueueSecret reports whether the rule makes all failed messages of an incident secret, because it names their queue
// or dead-letter queue. mayBeSecret is true if a name could not be looked up.
func (nt *notificationTexts) isQueueSecret(ctx context.Context, rule sensitive.Rule, e *incident.Entry) (isSecret, mayBeSecret bool) {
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

// subject returns the incident to describe. An incident that is already announced may get a further notification about
// its dead letters or held messages. The result then has the kind and the texts of those failures.
func (a announcement) subject() incident.Incident {
	subject := a.entry.Incident
	switch {
	case a.OfFailures:
		failures := a.entry.FailuresOf(a.Kind)
		subject.Kind = a.Kind
		subject.Text = failures.Text
		subject.Advice = failures.Advice
		subject.MayBeLive = failures.MayBeLive
		subject.Evidence = nil
	case a.Kind == incident.Growing && subject.OfGroup():
		subject.Kind = incident.Growing
	}
	return subject
}

// failedCountTexts returns a text for each announcement, such as "The queue has 86 failed messages". It is the number
// that the queue's page and the commands show. The text is empty unless the announcement is an alarm about one queue's
// failures.
func failedCountTexts(t *tx, due []announcement) []string {
	texts := make([]string, len(due))
	sources := sync.OnceValue(func() sourceRecords { return loadSources(t, t.Now) })
	storedCounts := sync.OnceValue(func() *contents.Kept {
		kept := &contents.Kept{}
		backlogs := loadBacklogs(t)
		addOwners(t, backlogs)
		for _, b := range backlogs {
			kept.Add(contents.Backlog(b))
		}
		return kept
	})
	for i, a := range due {
		subject := a.subject()
		aboutFailures := subject.OfGroup() || subject.IsWave() || oneOf(subject.Kind, incident.Held, incident.Failing, incident.Braked)
		if !aboutFailures || a.Told.Over || len(subject.Sources) != 1 {
			continue
		}
		queue := sources()[subject.Sources[0]]
		if queue == nil {
			continue
		}
		status, _ := queue.Judge(nil, t.Now)
		storedCounts().Count(&status) // sets the current number of failed messages in status
		texts[i] = failedCountText(subject, &status)
	}
	return texts
}

// failedCountText says how many failed messages a queue has. It returns "" if that would add nothing to the text of the
// incident.
func failedCountText(subject incident.Incident, status *queuestate.Status) string {
	saidAlready := subject.OfGroup() && status.Failed == subject.Count && !status.FailedAtLeast
	mayHaveNone := subject.MayBeLive && status.Failed < 0 // the count is unknown, and the messages may be live work
	if status.Failed == 0 || saidAlready || mayHaveNone {
		return ""
	}
	text := joinPresent(". ", "The queue has "+status.FailedMessages(), status.WhyUncounted())
	for _, letters := range status.Unnamed { // dead letters that may be of this queue too, but are not in the total
		text += ". " + sanitize(letters.String(), maxLine)
	}
	return text
}

// titleGroup returns the group whose error a notification names, or "". That is usually the incident's own group. The
// report of a plan takes the plan's only group, and new dead letters in the store take the group of their queue's last
// failure.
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

// notification builds one notification. Its text has the form "LABEL site: queue on broker: error | details".
// failedCount comes from [failedCountTexts].
func (nt *notificationTexts) notification(a announcement, mainError incident.MainError, failedCount string) Notification {
	subject := a.subject()
	n := Notification{
		ID: a.ID, Kind: a.Kind, Incident: a.entry.ID(), Site: nt.site, Group: mainError.Group, Plan: subject.Plan, Owner: subject.Owner, Team: subject.Team,
	}.withBrokerAndQueue(sourcesOfIncident(&subject))
	if nt.consoleURL != "" {
		n.Link = strings.TrimSuffix(nt.consoleURL, "/") + "/" + a.entry.AlarmLink()
	}
	where := sanitize(subject.Where(), maxName)
	brokerIsBack := subject.Kind == incident.BrokerLost && a.Told.Over
	if where != "" || brokerIsBack {
		where = joinPresent(" on ", where, nt.shownBroker(n.Broker))
	}
	details := joinPresent(". ", subject.Summary(), failedCount, strings.Join(subject.Evidence, ". "), subject.Remedy())
	if a.entry.MayBeNormal && !a.OfFailures {
		details += ". " + allowHint
	}
	if a.Told.Over {
		details = a.entry.Ending()
	}
	// Sometimes only a queue's name suggests that its messages have failed. The label then says that this is a guess,
	// unless an error was read in the queue.
	isGuess := subject.MayBeLive && mainError.Title == ""
	label := incident.Incident{Kind: a.Kind, MayBeLive: isGuess}.Label()
	n.Text = strings.ToUpper(label) + " " + joinPresent(": ", nt.site, where, joinPresent(" | ", mainError.Title, details))
	return n
}

// shownBroker returns what a notification calls a broker: its host if that is known, or else its name. The name is left
// out if the server has only one broker.
func (nt *notificationTexts) shownBroker(name string) string {
	if hosts := nt.hosts.Load(); hosts != nil && (*hosts)[name] != "" {
		return (*hosts)[name]
	}
	if len(nt.brokers) > 1 {
		return name
	}
	return ""
}

// joinPresent joins the parts that are not empty.
func joinPresent(separator string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), separator)
}
