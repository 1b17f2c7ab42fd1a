package failures

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file finds the error that an alarm names.

const (
	// comparedLetters and comparedHeld are how many messages decide which error is the main one.
	comparedLetters = 100
	comparedHeld    = 200
)

// errorSample is the most frequent error of some messages. It is zero if they could not be read.
type errorSample struct {
	incident.MainError
	isMain bool // at least half of them have it
}

func mostFrequent(counts map[string]int64) (first string, isMain bool) {
	var all int64
	for _, n := range counts {
		all += n
	}
	first = cmp.Or(textfmt.LargestFirst(counts)...)
	return first, all > 0 && 2*counts[first] >= all
}

// answerQuestions reads the errors of failures that have come during an alarm, outside any transaction.
func (w *incidentWatcher) answerQuestions(ctx context.Context, questions []incident.Question) error {
	if len(questions) == 0 {
		return nil
	}
	reading, cancel := context.WithTimeout(ctx, deadLetterTitleTimeout)
	defer cancel()
	var answers []incident.MainError
	for _, q := range questions {
		if reading.Err() != nil { // the others are asked again at the next look
			break
		}
		sample := w.texts.sampleErrors(reading, q.Of, q.Kind, q.Of.FailuresOf(q.Kind).Unread())
		if !sample.isMain {
			sample = errorSample{}
		}
		answers = append(answers, sample.MainError)
	}
	return updateIncidents(ctx, w.db, func(t *tx, s *incidentState) error {
		for i, answer := range answers {
			s.Answer(questions[i], answer, w.clock(t))
		}
		return nil
	})
}

// sampleErrors reads an incident's hold for the kind held, and otherwise its newest dead letters.
func (nt *notificationTexts) sampleErrors(ctx context.Context, e *incident.Entry, kind string, newest int64) (sample errorSample) {
	newest = min(max(newest, 1), comparedLetters)
	if kind != incident.Held && nt.mirror != nil && len(e.DeadLetterQueues) > 0 {
		return nt.mirror.sampleErrors(ctx, e, newest)
	}
	var rules redact.Rules
	var secrets sensitive.Rule
	err := nt.db.read(ctx, "reading titles", func(t *tx) error {
		rules = loadPolicy(t).Hide.rules()
		secrets = secretRule(t)
		if kind != incident.Held && len(e.DeadLetterQueues) == 0 {
			sample = sampleStoredErrors(t, e, newest)
		}
		return nil
	})
	if err == nil && kind == incident.Held {
		return nt.sampleHeldErrors(ctx, e.Sources[0], rules, secrets)
	}
	return sample
}

// sampleStoredErrors asks each recent bin for its newest messages, which an index has in order.
func sampleStoredErrors(t *tx, e *incident.Entry, newest int64) (sample errorSample) {
	in := e.Sources[0]
	groupOfBin := map[int64]string{}
	var bin int64
	var group string
	t.Each(`SELECT b.id, g.root FROM {bins} b JOIN {places} p ON p.id = b.place JOIN {groups} g ON g.id = b.group_id
		WHERE p.broker = $1 AND b.queue = $2 AND b.last_at > $3 ORDER BY b.last_at DESC LIMIT $4`,
		sqlArgs{in.Broker, in.Queue, microsOf(t.Now.Add(-recentFailure)), newest}, sqlArgs{&bin, &group}, func() { groupOfBin[bin] = group })
	groupOfMessage := map[int64]string{}
	var seqs []int64
	for bin, group := range groupOfBin {
		for _, seq := range queryColumn[int64](t, `SELECT seq FROM {states} WHERE bin = $1 AND state = 'waiting' ORDER BY -seq LIMIT $2`, bin, newest) {
			groupOfMessage[seq] = group
			seqs = append(seqs, seq)
		}
	}
	slices.Sort(seqs)
	counts := map[string]int64{}
	for _, seq := range seqs[max(len(seqs)-int(newest), 0):] {
		counts[groupOfMessage[seq]]++
	}
	sample.Group, sample.isMain = mostFrequent(counts)
	if sample.Group != "" {
		t.asTeam(e.Team, func() { sample.Title = notifiedTitle(t, sample.Group) })
	}
	return sample
}

// sampleHeldErrors reads a hold if that has no side effects. It names a postponed message's error only if none has failed.
func (nt *notificationTexts) sampleHeldErrors(ctx context.Context, in incident.Source, rules redact.Rules, secrets sensitive.Rule) (sample errorSample) {
	b := nt.brokers[in.Broker]
	if b == nil {
		return sample
	}
	driver, can := b.Driver.(interface {
		broker.Sifter
		broker.Places
	})
	if !can {
		return sample
	}
	secrets = secretnames.Widen(ctx, secrets, driver)
	titleOf := func(m *broker.Stored) string {
		if moves.IsSecret(secrets, m) {
			return sensitive.HiddenError
		}
		return fingerprint.ShortTitle(plainTitle(sanitize(fingerprint.Of(masked.Of(rules, m).Failure()).Title, maxLine)))
	}
	hold := driver.HoldPlace(in.Queue)
	holds := contents.HoldsOf(driver)
	unlock, locked := holds.TryLock(ctx, hold)
	if !locked { // no alarm waits for another scan
		if m := holds.LastExample(hold); m != nil {
			sample.Title = titleOf(m)
		}
		return sample
	}
	defer unlock()
	q, err := readcost.Describe(ctx, driver, hold)
	if err != nil || !q.Empty() && !q.AllowsSample(ctx) {
		return sample
	}
	options := triage.ListOptions{Look: comparedHeld, Window: triage.WindowOf(q.Depth)}
	if q.Approximate { // each request may be billed
		options = triage.ListOptions{Look: 1}
	}
	failed, postponed := map[string]int64{}, map[string]int64{}
	_, _ = triage.List(ctx, driver, triage.Place{Queue: hold}, options, func(m *broker.Stored) error { // the number has to do
		if contents.HasFailed(m) {
			failed[titleOf(m)]++
		} else {
			postponed[titleOf(m)]++
		}
		return nil
	})
	if len(failed) > 0 {
		sample.Title, sample.isMain = mostFrequent(failed)
		return sample
	}
	sample.Title, sample.isMain = mostFrequent(postponed)
	if sample.Title != "" {
		return sample
	}
	if found, _ := new(refused.Finder).Find(ctx, driver, in.Queue, nil); found.Example != nil {
		return errorSample{incident.MainError{Title: titleOf(found.Example)}, true}
	}
	return sample
}

// A digest waits this long for the errors of held messages, and of dead letters.
const (
	heldTitleTimeout       = 3 * time.Second
	deadLetterTitleTimeout = 10 * time.Second
)

// addDeadLetterErrors names the errors of dead letters that stay on their broker, and of those that are news of an open alarm.
func (nt *notificationTexts) addDeadLetterErrors(ctx context.Context, due []announcement, errs []incident.MainError) {
	ctx, cancel := context.WithTimeout(ctx, deadLetterTitleTimeout)
	defer cancel()
	for i, a := range due {
		switch {
		case a.OfFailures && a.Kind == incident.Untaken:
			errs[i] = nt.sampleErrors(ctx, a.of, a.Kind, a.of.Wave.Sample).MainError
		case !a.OfFailures && errs[i].Title == "" && !a.Told.Over && len(a.of.DeadLetterQueues) > 0:
			errs[i].Title = nt.sampleErrors(ctx, a.of, incident.Untaken, a.of.Wave.Count).Title
		}
	}
}

// addHeldErrors keeps the error of dead letters or of a group if the hold cannot be read.
func (nt *notificationTexts) addHeldErrors(ctx context.Context, due []announcement, errs []incident.MainError) {
	ctx, cancel := context.WithTimeout(ctx, heldTitleTimeout)
	defer cancel()
	for i, a := range due {
		if a.Kind == incident.Held || a.Kind == incident.Failing && errs[i].Title == "" {
			errs[i].Title = cmp.Or(nt.sampleErrors(ctx, a.of, incident.Held, 0).Title, errs[i].Title)
		}
	}
}
