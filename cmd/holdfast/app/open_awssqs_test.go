package app

import (
	"testing"
	"time"
)

func TestSQS_URL_can_keep_envelopes(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]bool{"sqs:eu-west-1": false, "sqs:eu-west-1?envelopes=keep": true} {
		if conf, err := sqsConfig(Config{URL: url}); err != nil || conf.KeepEnvelopes != want {
			t.Errorf("%s: %v, %v", url, conf.KeepEnvelopes, err)
		}
	}
	if _, err := sqsConfig(Config{URL: "sqs:eu-west-1?envelopes=yes"}); err == nil {
		t.Error("an unknown value was accepted")
	}
}

func TestSQS_URL_sets_the_wait_and_the_group_batch(t *testing.T) {
	t.Parallel()
	if conf, err := sqsConfig(Config{URL: "sqs:eu-west-1?wait=20s&group_batch=10"}); err != nil || conf.Wait != 20*time.Second || conf.GroupBatch != 10 {
		t.Errorf("%v and %d: %v", conf.Wait, conf.GroupBatch, err)
	}
	for _, option := range []string{"wait=20", "wait=0", "wait=", "group_batch=0", "group_batch=all"} {
		if _, err := sqsConfig(Config{URL: "sqs:eu-west-1?" + option}); err == nil {
			t.Errorf("%s was accepted", option)
		}
	}
}
