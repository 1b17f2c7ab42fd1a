package app

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// billedSurveyInterval is for SQS, which charges for each request. Serve counts its queues apart from that.
const billedSurveyInterval = 2 * time.Minute

// SurveyMemo lets the polls of one monitor reuse a survey that costs money.
type SurveyMemo struct {
	at    time.Time
	apply func(*doctor.Facts)

	pingRefused bool // some logins may never list the queues
}

type surveyFunc = func(context.Context) (func(*doctor.Facts), error)

// around returns survey itself if m is nil, or the broker does not charge. A survey is reused only while ping gets the same kind of answer.
func (m *SurveyMemo) around(brokerURL string, ping func(context.Context) error, survey surveyFunc) surveyFunc {
	if m == nil || !strings.HasPrefix(brokerURL, "sqs:") {
		return survey
	}
	return func(ctx context.Context) (func(*doctor.Facts), error) {
		const slack = 5 * time.Second // polls come a little early
		if time.Since(m.at) < billedSurveyInterval-slack {
			err := ping(ctx)
			if errors.Is(err, broker.ErrUnreachable) || errors.Is(err, broker.ErrCredentials) {
				m.at = time.Time{}
				return nil, err
			}
			refused := err != nil
			if refused == m.pingRefused {
				return m.apply, nil
			}
			m.pingRefused = refused
			m.at = time.Time{}
		}
		began := time.Now()
		apply, err := survey(ctx)
		if err == nil {
			m.at = began
			m.apply = apply
		}
		return apply, err
	}
}

// pingBroker lists the queues.
func (c GatherConfig) pingBroker(ctx context.Context) error {
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return err
	}
	defer func() { _ = b.Close() }()
	lister, ok := b.(optional.QueueLister)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	_, err = lister.QueueNames(ctx)
	return classifyTimeout(ctx, err)
}
