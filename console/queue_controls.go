package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// An operator can steer a queue: pause its consumers, limit their rate, or say how its alarms should behave. The
// console only writes these controls to the store. A consumer gets them in the answer to its next report: see
// api_report.go.

// steerQueue returns the handler for one action on a queue's controls.
func steerQueue(action queuestate.Action) func(*requestContext) (actionResult, error) {
	return func(rc *requestContext) (actionResult, error) {
		source := rc.params.source()
		change, err := readChange(rc, action)
		if err != nil {
			return actionResult{}, err
		}
		i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == source.Broker })
		// During a pause the backlog grows and ages. The store checks that against the queue's limits, such as a TTL.
		if action == queuestate.Pause && i >= 0 && rc.canOperate(source.Broker, source.Queue) {
			ctx, cancel := context.WithTimeout(rc.ctx, pollTimeout)
			defer cancel()
			change.Limits = queues.GatherForPause(ctx, rc.Brokers[i].Driver, rc.Brokers[i].Rules, source.Queue)
		}
		warnings, err := rc.scopedStore.SourceQueues().Steer(rc.ctx, source, change)
		if err != nil {
			return actionResult{}, err
		}
		// Refresh the cached controls, so that the next consumer that reports gets the change. The change is
		// stored, so an error here does not fail the request.
		const maxAge = 0
		_, _ = rc.reports.currentDirectory(rc.ctx, maxAge)
		return actionResult{Location: source.Link(), Warnings: warnings}, nil
	}
}

// readChange reads the parameters of an action.
func readChange(rc *requestContext, action queuestate.Action) (c queuestate.Change, err error) {
	p := &rc.params
	// DefaultPassBrake is the default duration both for suspending the brake, which pauses a failing consumer, and for
	// snoozing an alarm.
	c = queuestate.Change{Action: action, By: rc.whoAndWhy().By, Why: rc.whoAndWhy().Why, Rate: p.rate(), For: queuestate.DefaultPassBrake}
	hasDuration := strings.TrimSpace(p.text("duration")) != ""
	if hasDuration {
		c.For = parseParam(p, "duration", "a time such as 30m", timetext.Duration)
	}
	for _, state := range p.form["state"] {
		c.States = append(c.States, queuestate.State(state))
	}
	c.Accepted, err = queues.ParseCodes(p.form["accept_risk"])
	switch {
	case err != nil:
		return c, httpErrorf(http.StatusBadRequest, "%v", err)
	case action == queuestate.Limit && p.text("rate") == "":
		return c, httpErrorf(http.StatusBadRequest, "give a rate, or 0 for no limit")
	case action == queuestate.MaxWait && !hasDuration:
		return c, httpErrorf(http.StatusBadRequest, "give a duration such as 30m, or 0s to learn the limit anew")
	case rc.isTemporary():
		return c, httpErrorf(http.StatusConflict, "a temporary console cannot steer queues: use holdfast serve")
	}
	return c, p.err
}

// pauseQuestion asks a person to accept the risks of a pause.
type pauseQuestion struct {
	incident.Source
	Why   string
	Risks []queues.Risk
}

// askAboutPause shows a pause that was refused for its risks as a page on which the user can accept them. It reports
// whether it has written that page. It does nothing for other errors, or for the API.
func askAboutPause(rc *requestContext, err error) bool {
	refused, isRisky := errors.AsType[*queuestate.RiskError](err)
	if !isRisky || rc.isAPI {
		return false
	}
	question := pauseQuestion{Source: rc.params.source(), Why: rc.params.text("why"), Risks: refused.Risks}
	renderErr := rc.render(http.StatusConflict, "pause", question)
	return renderErr == nil
}
