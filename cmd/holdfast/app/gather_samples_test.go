package app

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

func TestSurveyMemo_keeps_the_samples_of_one_watch(t *testing.T) {
	t.Parallel()
	for every, want := range map[time.Duration]time.Duration{time.Second: flow.WatchTime, time.Minute: time.Minute} {
		var memo SurveyMemo
		watches := map[string]flow.Watch{}
		for poll := range time.Duration(30) {
			watches["orders"] = flow.Watch{Samples: []flow.Sample{{TakenAt: time.Unix(0, 0).Add(poll * every)}}}
			memo.addEarlierSamples(watches)
		}
		if took := watches["orders"].Took(); took != want {
			t.Errorf("with a poll every %v, the samples span %v, want %v", every, took, want)
		}
	}
}
