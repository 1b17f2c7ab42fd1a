package console

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	maxObserve = 5 * time.Minute

	// pageStopWait outlasts a Kafka member that has not said goodbye, and ends before the usual timeout of a proxy.
	pageStopWait = 50 * time.Second
)

type parkPage struct {
	parking.Report
	Source   incident.Source `json:"-"`
	Accepted []string        `json:"-"`
	Why      string          `json:"-"`
	Tried    bool            `json:"-"`
	Asked    parking.Request `json:"-"`
}

// Shown returns the suspects and the heads.
func (p parkPage) Shown() []parking.Suspect { return slices.Concat(p.Suspects, p.Heads) }

// IsHead tells them apart by their index.
func (p parkPage) IsHead(i int) bool { return i >= len(p.Suspects) }

// RefusalText leaves out the code.
func (p parkPage) RefusalText() string {
	return queues.Reword(p.Refusal, func(queues.Code) string { return "" })
}

// Acceptable returns the code of its refusal, if a person can accept that.
func (p parkPage) Acceptable() queues.Code {
	if code := queues.CodeOf(p.Refusal); code.Acceptable() {
		return code
	}
	return ""
}

func findSuspects(rc *requestContext) (parkPage, error) { return rc.runParker(parking.Parker.Preview) }

func parkByHand(rc *requestContext) (parkPage, error) {
	page, err := rc.runParker(parking.Parker.Park)
	page.Tried = true
	if page.Parked > 0 {
		rc.poller.invalidate()
		rc.suspects.Delete(page.Source)
		if rc.Mirror != nil {
			_ = rc.Mirror.Refresh("") // the page of the copy shows its problems
		}
	}
	return page, err
}

func (rc *requestContext) runParker(run func(parking.Parker, context.Context, parking.Request) (parking.Report, error)) (parkPage, error) {
	p := &rc.params
	page := parkPage{Source: p.source(), Accepted: p.form["accept_risk"], Why: p.text("why")}
	request := parking.Request{
		Queue: page.Source.Queue, IDs: strings.Fields(strings.Join(p.form["suspect"], " ")), Limit: int(p.number("count")), Act: rc.whoAndWhy(),
		Observe: min(parseParam(p, "observe", "a time such as 30s", time.ParseDuration), maxObserve), Wait: p.flag("wait"), SideEffects: p.flag("side_effects"),
	}
	request.MessageIDs = p.form["message_id"]
	request.Filter = p.text("q")
	if !rc.isAPI {
		request.Patience = pageStopWait
	}
	page.Asked = request
	if p.err != nil {
		return page, p.err
	}
	if err := request.Validate(); err != nil {
		return page, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	parker, err := rc.newParker(page.Source)
	if err != nil {
		return page, err
	}
	page.Report, err = run(parker, rc.ctx, request)
	switch {
	case err == nil, !broker.HasClass(err):
		return page, err
	case broker.Permanent(err):
		return page, httpErrorf(http.StatusConflict, "parked %d: %v", page.Parked, err)
	}
	return page, httpErrorf(http.StatusBadGateway, "parked %d: %v", page.Parked, err)
}

func (rc *requestContext) newParker(in incident.Source) (p parking.Parker, err error) {
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == in.Broker })
	if i < 0 || !rc.canOperate(in.Broker, in.Queue) {
		return p, httpErrorf(http.StatusNotFound, "you have no queue %.60q on the broker %.60q", in.Queue, in.Broker)
	}
	accepted, err := queues.ParseCodes(rc.params.form["accept_risk"])
	if err != nil {
		return p, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return p, err
	}
	secrets, err := sensitive.Parse(status.Policy.SensitiveKeys)
	p.Checker = moves.New(moves.Config{Move: queues.Move{Accepted: accepted}, Driver: rc.Brokers[i].Driver, Rules: rc.Brokers[i].Rules, Secrets: secrets})
	p.Show = func(m *broker.Stored) *broker.Stored {
		if moves.IsSecret(p.Checker.Secrets, m) {
			return masked.Entirely(m).Stored()
		}
		return maskForDisplay(&status, m).Stored()
	}
	p.SelectsShown = true
	p.Audit = func(ctx context.Context, e failures.Event) error {
		e.Broker = in.Broker
		return rc.scopedStore.Record(ctx, e, rc.whoAndWhy())
	}
	return p, err
}

// cachedSuspects has no content, so it is the same for every role.
type cachedSuspects struct {
	parking.Report
	at time.Time
}

// addSuspects is for a queue whose consumers do not report, and so may be another library's.
func (page *queuePage) addSuspects(rc *requestContext) {
	if page.NewDeadLetters || slices.Contains(page.DeadLetterQueues, page.Queue) { // nothing blocks it
		return
	}
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == page.Broker })
	if i < 0 || len(page.Replicas) > 0 || !parking.Supports(rc.Brokers[i].Driver) {
		return
	}
	cached, _ := rc.suspects.Load(page.Source)
	look, _ := cached.(cachedSuspects)
	if age := time.Since(look.at); age > brokerReadLifetime || look.IsEmpty() && age > emptyReadLifetime {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(rc.ctx), pollTimeout)
		defer cancel()
		parker := parking.Parker{Checker: moves.New(moves.Config{Driver: rc.Brokers[i].Driver, Rules: rc.Brokers[i].Rules})}
		look = cachedSuspects{parker.Look(ctx, page.Queue, 0), time.Now()}
		rc.suspects.Store(page.Source, look)
	}
	page.CanPark = page.LooksUnwell() && page.Backlog != incident.Unknown || !look.IsEmpty()
	if len(look.Evidence) > 0 || page.LooksUnwell() { // one look at a busy partition proves nothing
		page.Suspects = look.Report
	}
}
