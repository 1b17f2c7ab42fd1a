package app

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// billedSurveyInterval is how long a survey of SQS is reused. It delays only the doctor's findings: serve counts the
// messages of its queues separately.
const billedSurveyInterval = 2 * time.Minute

// SurveyMemo saves requests to SQS, which charges for each. A survey, the driver's status report about the queues,
// takes several for each queue. So the polls of one monitor share a SurveyMemo, and reuse the last survey for a while.
// The zero value is ready to use.
type SurveyMemo struct {
	at    time.Time           // when the last survey began; zero if it must not be reused
	apply func(*doctor.Facts) // adds its results

	// pingRefused says that the broker answered the last ping with an error. That is normal for a login which may not
	// list the queues. So the survey is reused as long as the pings agree, and repeated when one differs from the last.
	pingRefused bool
}

type surveyFunc = func(context.Context) (func(*doctor.Facts), error)

// reusingResult wraps survey so that it reuses its last result. A reused result would hide an outage, so the wrapper
// first calls ping, which is cheap. It returns survey itself if m is nil, or the broker does not charge.
func (m *SurveyMemo) reusingResult(brokerURL string, ping func(context.Context) error, survey surveyFunc) surveyFunc {
	if m == nil || !strings.HasPrefix(brokerURL, "sqs:") {
		return survey
	}
	return func(ctx context.Context) (func(*doctor.Facts), error) {
		const slack = 5 * time.Second // so that a poll which comes a little early still gets a new survey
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

// pingBroker checks that the broker answers, by listing its queues.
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
