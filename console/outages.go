package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/advice"
	"github.com/holdfast-mq/holdfast/internal/cause"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// outage is the held messages with one error.
type outage struct {
	Title  string        `json:"title"`
	Held   int64         `json:"held"`
	Since  time.Time     `json:"since,omitzero"`
	Queues []queue       `json:"queues"`
	Advice advice.Advice `json:"advice"`
}

// groupOutages groups the queues that have held messages by their error.
func groupOutages(queues []queue, now time.Time) (all []outage) {
	for _, q := range queues {
		if q.Hold.Held == 0 {
			continue
		}
		title := cmp.Or(q.Hold.Error, "held messages of "+q.Name)
		i := slices.IndexFunc(all, func(o outage) bool {
			return o.Title == title || q.Hold.Error != "" && cause.ID(o.Title) == cause.ID(title)
		})
		if i < 0 {
			i, all = len(all), append(all, outage{Title: title})
		}
		o := &all[i]
		o.Held, o.Queues = o.Held+q.Hold.Held, append(o.Queues, q)
		if since := q.Hold.Since; o.Since.IsZero() || !since.IsZero() && since.Before(o.Since) {
			o.Since = since
		}
	}
	for i := range all {
		all[i].Advice = advice.ForOutage(all[i].Held, adviceQueues(all[i].Queues), now)
	}
	return all
}

type outagesPage struct {
	Outages []outage `json:"outages"`
	Held    int64    `json:"held"`

	// Idle are the queues that have messages and no consumer, and Unseen those about which their broker does not answer.
	Idle   []queue `json:"idle"`
	Unseen []queue `json:"unseen"`

	// Retrying is how many messages wait on rungs. It is only known on RabbitMQ.
	Retrying int64 `json:"retrying,omitempty"`

	Warnings []string `json:"warnings,omitempty"`

	Resumed int64           `json:"-"` // by the person, a moment ago
	Watched int             `json:"-"`
	May     map[string]bool `json:"-"` // by queue
}

func showOutages(v *visit) (page outagesPage, err error) {
	s, status, err := v.situation()
	if err != nil {
		return page, err
	}
	page = outagesPage{Outages: groupOutages(s.queues, status.At), Retrying: v.onRungs(), Warnings: outdated(s.queues), Resumed: v.number("resumed"), May: map[string]bool{}}
	for _, q := range s.queues {
		if page.Held, page.May[q.Name] = page.Held+q.Hold.Held, v.operates(q.Name); q.Ready >= 0 {
			page.Watched++
		}
		if q.Trouble != "" {
			page.Unseen = append(page.Unseen, q)
		} else if q.stalled() {
			page.Idle = append(page.Idle, q)
		}
	}
	return page, nil
}

// onRungs counts the messages that wait for another attempt. It only knows them on RabbitMQ, and only for all queues together.
func (v *visit) onRungs() (n int64) {
	if look := v.Look(); look.Facts != nil && look.Facts.RabbitMQ != nil && v.mine.Whole() {
		for i := range look.Facts.RabbitMQ.Queues {
			if q := &look.Facts.RabbitMQ.Queues[i]; q.VHost == look.VHost && look.Facts.RoleOf(q) == doctor.RoleRung {
				n += q.Messages
			}
		}
	}
	return n
}

func resume(v *visit) (done, error) {
	name := v.text("queue")
	i := slices.IndexFunc(v.Brokers, func(b Broker) bool { return b.Name == v.text("broker") && slices.Contains(b.Queues, name) })
	if i < 0 || !v.mine.Has(name) {
		return done{}, refuse(http.StatusNotFound, "you have no queue %.60q on the broker %.60q", name, v.text("broker"))
	}
	v.survey.holds.Lock()
	defer v.survey.holds.Unlock()
	driver := v.Brokers[i].Driver
	place := triage.Place{Queue: driver.HoldPlace(name)}
	depth, err := driver.Depth(v.ctx, place.Queue)
	switch {
	case err != nil:
		return done{}, refuse(http.StatusBadGateway, "nothing was resumed: %v", err)
	case depth.Charge != "":
		return done{}, refuse(http.StatusConflict, "nothing was resumed, because it has a side effect: %s. To accept that: holdfast resume --accept-charge %s",
			depth.Charge, shell.Operands(name))
	case depth.Messages == 0:
		return done{Location: "outages"}, nil
	}
	if err := v.mine.Record(v.ctx, failures.Event{Action: "resume started", Queue: name, Count: int64(depth.Messages)}, v.act()); err != nil {
		return done{}, err
	}
	defer v.survey.outdate()
	outcome, err := triage.Resume(v.ctx, driver, place, name, triage.Bounds{Window: depth.Messages})
	if err != nil || outcome.Failed+outcome.Refused > 0 {
		return done{}, refuse(http.StatusBadGateway, "resumed %d of %d messages; the others return when their hold ends. %s",
			outcome.Moved, depth.Messages, strings.TrimPrefix(fmt.Sprint(err), "<nil>"))
	}
	return done{Location: fmt.Sprint("outages?resumed=", outcome.Moved), Count: int64(outcome.Moved)}, nil
}
