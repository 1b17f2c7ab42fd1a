package app

import "testing"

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
