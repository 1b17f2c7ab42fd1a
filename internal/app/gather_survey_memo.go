package app

import (
	"context"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor"
)

// billedSurveyInterval is for SQS, which charges for each request. Serve counts its queues apart from that.
const billedSurveyInterval = 2 * time.Minute

// SurveyMemo lets the polls of one monitor reuse a survey that costs money.
type SurveyMemo struct {
	at    time.Time
	apply func(*doctor.Facts)
}

type surveyFunc = func(context.Context) (func(*doctor.Facts), error)

// around returns survey itself if m is nil, or the broker does not charge.
func (m *SurveyMemo) around(brokerURL string, survey surveyFunc) surveyFunc {
	if m == nil || !strings.HasPrefix(brokerURL, "sqs:") {
		return survey
	}
	return func(ctx context.Context) (func(*doctor.Facts), error) {
		const slack = 5 * time.Second // polls come a little early
		if time.Since(m.at) < billedSurveyInterval-slack {
			return m.apply, nil
		}
		began := time.Now()
		apply, err := survey(ctx)
		if err == nil {
			*m = SurveyMemo{began, apply}
		}
		return apply, err
	}
}
