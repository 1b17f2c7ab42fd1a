package app

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
)

func TestOnlyASurveyThatIsBilledAndHasWorkedIsReused(t *testing.T) {
	for _, c := range []struct {
		url  string
		err  error
		want int
	}{{"sqs:eu-west-1", nil, 30}, {"sqs:eu-west-1", broker.ErrUnreachable, 120}, {"kafka://localhost", nil, 120}} {
		synctest.Test(t, func(t *testing.T) {
			surveys := 0
			poll := new(SurveyMemo).around(c.url, func(context.Context) (func(*doctor.Facts), error) {
				surveys++
				return func(*doctor.Facts) {}, c.err
			})
			for range 120 {
				_, _ = poll(t.Context())
				time.Sleep(30 * time.Second)
			}
			if surveys != c.want {
				t.Errorf("%d surveys in an hour for %+v", surveys, c)
			}
		})
	}
}
