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

// These routes let the holdfast command read whole messages through a console, when it has no access to the database.
// They send a message as an [envelope.Transfer], from which the command can restore it.

// streamDrained sends the stored messages that holdfast serve has moved into the store from one parked or dead-letter
// queue, without their hidden values. So the command can scan that queue as if its messages were still on the broker.
func streamDrained(rc *requestContext) (rawResponse, error) {
	failureQueue := failures.Place{Broker: rc.params.text("broker"), Queue: rc.params.text("queue")}
	if failureQueue.Broker == "" || failureQueue.Queue == "" {
		return nil, httpErrorf(http.StatusBadRequest, "name the broker, and the queue from which the store took the messages")
	}
	status, err := rc.storeFor(Reader).Status(rc.ctx) // err is returned below, and then the stream is not written
	// Each backlog is the messages of one source queue that came through one failure queue, its Place. The command has
	// counted all that the user can see. So refuse, rather than send only the ones that the user operates.
	for _, b := range status.Backlogs {
		if b.Broker == failureQueue.Broker && b.Place == failureQueue.Queue && !rc.canOperate(b.Broker, b.Queue) {
			return nil, rc.missingRoleError(Operator, " for each queue that has messages there")
		}
	}
	f := failures.Filter("").And("broker", failureQueue.Broker).And("place", failureQueue.Queue)
	return rc.streamJSONLines("drained.jsonl", func(write func(any) error) error {
		err := rc.scopedStore.Messages.Each(rc.ctx, f, func(number int64, m *broker.Stored) error {
			shown := maskForExport(&status, m)
			stored := shown.Stored()
			if stored.CaptureErr != nil {
				stored.CaptureErr = errors.New(shown.Mask(stored.CaptureErr.Error()))
			}
			return write(transferOf(number, *stored, shown.Hidden()))
		})
		if err != nil {
			return err
		}
		return write(envelope.Transfer{End: true}) // shows that the stream is complete
	}), err
}

// transferOf packs a message for the command. hidden names the values that are masked in it.
//
// m.Native has the driver's own data, which may repeat hidden headers. So only two things are kept of it: the message's
// routes, and the record that a rule for secrets has matched the message.
func transferOf(number int64, m broker.Stored, hidden []string) envelope.Transfer {
	secretQueueName := sensitive.HiddenAs(&m)
	routes := expiry.WithRoute(nil, expiry.Route(m.Native))
	m.Native = dlqformat.WithBoundQueues(routes, dlqformat.BoundQueues(m.Native))
	withoutBody := envelope.Append(nil, sensitive.HideAs(&m, secretQueueName))
	return envelope.Transfer{Number: number, Broker: m.Message.Formats.Get().Broker, Envelope: withoutBody, Body: m.Message.Body, Hidden: hidden}
}

// fetchOriginal returns one message with its hidden values, or an error. It does not mask them, because the command
// passes the message on to a service.
func fetchOriginal(rc *requestContext) (envelope.Transfer, error) {
	m, err := rc.requestedMessage()
	if err == nil {
		m, err = rc.withOriginalContent(m)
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
	Masked bool   `json:"masked,omitempty"` // hidden values are masked in Body, which is then also decoded
}

// showPlanBody returns the body that a person has written for a plan: that of an edited replay, or the reply to a
// request.
func showPlanBody(rc *requestContext) (empty planBody, err error) {
	p, err := rc.scopedStore.Plans.Get(rc.ctx, rc.params.number("plan"))
	if err != nil {
		return empty, err
	}
	items, err := firstPlanItem(rc.ctx, rc.scopedStore, p.ID)
	if err != nil {
		return empty, err
	}
	if p.Edit == nil || len(items.Items) == 0 {
		return empty, httpErrorf(http.StatusConflict, "plan %d has no edited body, or its message has left the store", p.ID)
	}
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return empty, err
	}
	m, err := rc.scopedStore.Messages.Get(rc.ctx, items.Items[0].Number)
	if err != nil {
		return empty, err
	}
	edited := *m.Stored
	edited.Message = content.Edited(m.Stored.Message, p.Edit.Body, p.Edit.Headers)
	body := maskForExport(&status, &edited, m.Stored.Message).Stored().Message.Body
	return planBody{Body: body, Masked: string(body) != string(p.Edit.Body)}, nil
}
