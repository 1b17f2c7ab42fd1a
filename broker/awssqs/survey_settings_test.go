package awssqs

import (
	"strings"
	"testing"
)

func TestSampleOf_counts_delayed_messages_apart(t *testing.T) {
	attrs := map[string]string{attrVisible: "2", attrDelayed: "30", attrHidden: "110000"}
	sample, settings := sampleOf("orders", attrs), settingsOf(attrs)
	if sample.Ready.Or(0) != 2 || sample.Scheduled != 30 || sample.Unsettled != 110_000 || len(settings.Warnings) != 1 {
		t.Errorf("%+v, %+v", sample, settings)
	}
}

func TestDescribeHastyRedrive_links_a_short_timeout_to_the_receive_count(t *testing.T) {
	const policy = `{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:1:dead", "maxReceiveCount": 3}`
	for timeout, want := range map[string]bool{"0": true, "2": true, "30": false} {
		got := describeHastyRedrive(map[string]string{"VisibilityTimeout": timeout, attrRedrive: policy})
		if strings.Contains(got, "each receive counts towards the maxReceiveCount of 3") != want {
			t.Errorf("with a timeout of %s: %q", timeout, got)
		}
	}
	if got := describeHastyRedrive(map[string]string{"VisibilityTimeout": "0"}); got != "" {
		t.Errorf("without a redrive policy: %q", got)
	}
}
