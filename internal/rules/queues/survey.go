package queues

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// SurveySettings returns the settings and counts of one queue. An error about the queue itself is in the result's Err.
// The driver must have a Surveyor.
func SurveySettings(ctx context.Context, driver broker.Driver, queue string) (broker.SourceSurvey, error) {
	result, err := driver.Tools().Surveyor.Survey(ctx, []string{queue})
	if len(result.Sources) != 1 {
		return broker.SourceSurvey{}, err
	}
	return result.Sources[0], err
}

var errNoCounts = errors.New("the broker gives no counts to its clients; its own monitoring may have them")

// TakeSample returns the driver's sample of a source. Where that lacks the count of ready messages, or the driver has
// none, it adds the depth that every driver gives.
func TakeSample(ctx context.Context, driver broker.Sifter, queue string) (sample flow.Sample, err error) {
	sample.IsOnlyDepth = true
	if take := ToolsOf(driver).Sample; take != nil {
		if sample, err = take(ctx, queue); err != nil || sample.Ready.Known() {
			return sample, err
		}
	}
	if broker.ToolsOf(driver).DescribeQueue != nil { // its depth may receive messages
		return sample, errNoCounts
	}
	depth, err := driver.Depth(ctx, queue)
	sample.Ready = optional.Counted(int64(depth.Messages))
	if !depth.Blind {
		sample.Consumers = optional.Counted(int64(depth.Consumers))
	}
	return sample, err
}
