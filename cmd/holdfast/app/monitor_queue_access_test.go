package app

import (
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

func TestQueuesThatCannotBeReadAreNoAllClear(t *testing.T) {
	denied, throttled := broker.ErrPermission, errors.New("throttled")
	for name, c := range map[string]struct {
		polls        [][]error // the error of each queue
		up, complete bool
	}{
		"all are denied from the start": {polls: [][]error{{denied, denied}}},
		"all are denied later":          {polls: [][]error{{nil, nil}, {denied, denied}}},
		"all fail otherwise":            {polls: [][]error{{throttled, broker.ErrMissing}}},
		"one stays denied":              {polls: [][]error{{nil, nil}, {nil, denied}, {nil, denied}}, up: true},
		"one was always denied":         {polls: [][]error{{nil, denied}, {nil, denied}}, up: true, complete: true},
		"the denied one is left out":    {polls: [][]error{{nil, nil}, {nil, denied}, {nil}}, up: true, complete: true},
		"the grant is back":             {polls: [][]error{{nil}, {denied}, {nil}}, up: true, complete: true},
		"the only one is deleted":       {polls: [][]error{{nil}, {broker.ErrMissing}}, up: true, complete: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var errs []error
				l := newTestMonitor(t, func(*management.Snapshot) (*doctor.Facts, error) {
					var survey broker.Survey
					for i, err := range errs {
						survey.Sources = append(survey.Sources, broker.SourceSurvey{Queue: strconv.Itoa(i), Err: err})
					}
					return &doctor.Facts{Now: time.Now(), Broker: &doctor.BrokerFacts{Survey: survey}}, nil
				})
				for _, errs = range c.polls {
					time.Sleep(time.Hour) // fake time
					l.poll(t.Context())
				}
				look := l.Metrics()
				if complete := look.ExaminedAt.Equal(time.Now()); look.Up != c.up || complete != c.complete {
					t.Errorf("up is %v, and the last poll's being complete %v", look.Up, complete)
				}
				wantResponse(t, l, "/health/ready", 200, "") // or nobody could reach the findings
			})
		})
	}
}
