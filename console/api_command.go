package console

import (
	"errors"
	"net/http"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/expiry"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// streamDrained lets the command scan the stored messages of a queue as it scans a broker.
func streamDrained(rc *requestContext) (rawResponse, error) {
	place := failures.Place{Broker: rc.params.text("broker"), Queue: rc.params.text("queue")}
	if place.Broker == "" || place.Queue == "" {
		return nil, httpErrorf(http.StatusBadRequest, "name the broker, and the queue from which the store took the messages")
	}
	status, err := rc.storeFor(Reader).Status(rc.ctx)
	for _, b := range status.Backlogs { // the command has counted these
		if b.Broker == place.Broker && b.Place == place.Queue && !rc.canOperate(b.Broker, b.Queue) {
			return nil, rc.missingRoleError(Operator, " for each queue that has messages there")
		}
	}
	f := failures.Filter("").And("broker", place.Broker).And("place", place.Queue)
	return rc.streamJSONLines("drained.jsonl", func(write func(any) error) error {
		err := rc.scopedStore.Messages.Each(rc.ctx, f, func(number int64, m *broker.Stored) error {
			shown := asExported(&status, m)
			stored := shown.Stored()
			if stored.CaptureErr != nil {
				stored.CaptureErr = errors.New(shown.Mask(stored.CaptureErr.Error()))
			}
			return write(transferOf(number, *stored, shown.Hidden()))
		})
		if err != nil {
			return err
		}
		return write(envelope.Transfer{End: true})
	}), err
}

// transferOf keeps only the routes and the sign of a secret among a driver's own data. The rest may repeat hidden headers.
func transferOf(number int64, m broker.Stored, hidden []string) envelope.Transfer {
	spelling := sensitive.HiddenAs(&m)
	m.Native = dlqformat.WithBoundQueues(expiry.WithRoute(nil, expiry.Route(m.Native)), dlqformat.BoundQueues(m.Native))
	head := envelope.Append(nil, sensitive.HideAs(&m, spelling))
	return envelope.Transfer{Number: number, Broker: m.Message.Broker, Envelope: head, Body: m.Message.Body, Hidden: hidden}
}

// fetchOriginal never answers with masks, because the command sends the message to a service.
func fetchOriginal(rc *requestContext) (envelope.Transfer, error) {
	m, err := rc.requestedMessage()
	if err == nil {
		m, err = rc.unedited(m)
	}
	if err == nil {
		err = rc.revealHidden(&m)
	}
	if err != nil {
		return envelope.Transfer{}, err
	}
	return transferOf(m.Number, *m.Stored, nil), nil
}

type planBody struct {
	Body   []byte `json:"body"`
	Masked bool   `json:"masked,omitempty"` // it lacks hidden values, and is decoded
}

func showPlanBody(rc *requestContext) (none planBody, err error) {
	p, err := rc.scopedStore.Plans.Get(rc.ctx, rc.params.number("plan"))
	if err != nil {
		return none, err
	}
	items, err := rc.scopedStore.Plans.Items(rc.ctx, p.ID, false, failures.Paging{Size: 1})
	if err != nil {
		return none, err
	}
	if p.Edit == nil || len(items.Items) == 0 {
		return none, httpErrorf(http.StatusConflict, "plan %d has no edited body, or its message has left the store", p.ID)
	}
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return none, err
	}
	m, err := rc.scopedStore.Messages.Get(rc.ctx, items.Items[0].Number)
	if err != nil {
		return none, err
	}
	edited := *m.Stored
	edited.Message = content.Edited(m.Stored.Message, p.Edit.Body, p.Edit.Headers)
	body := asExported(&status, &edited, m.Stored.Message).Stored().Message.Body
	return planBody{body, string(body) != string(p.Edit.Body)}, nil
}
