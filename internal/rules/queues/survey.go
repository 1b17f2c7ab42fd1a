package queues

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
)

// QuickSurveyor is a driver with a faster variant of its status report ([broker.Surveyor]). The full report may watch a
// queue for some seconds, to see whether its consumers make progress. QuickSurvey leaves that out.
type QuickSurveyor interface {
	QuickSurvey(ctx context.Context, queues []string) (broker.Survey, error)
}

// SurveySettings returns the settings and counts of one queue, without watching it. An error about the queue itself is
// in the result's Err.
func SurveySettings(ctx context.Context, driver broker.Surveyor, queue string) (broker.SourceSurvey, error) {
	survey := driver.Survey
	if quick, can := driver.(QuickSurveyor); can {
		survey = quick.QuickSurvey
	}
	result, err := survey(ctx, []string{queue})
	if len(result.Sources) != 1 {
		return broker.SourceSurvey{}, err
	}
	return result.Sources[0], err
}
