package app

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

func TestOnlyASurveyThatIsBilledAndHasWorkedIsReused(t *testing.T) {
	for _, c := range []struct {
		url  string
		err  error
		want int
	}{{"sqs:eu-west-1", nil, 30}, {"sqs:eu-west-1", broker.ErrUnreachable, 120}, {"kafka://localhost", nil, 120}} {
		synctest.Test(t, func(t *testing.T) {
			surveys := 0
			poll := new(SurveyMemo).reusingResult(c.url, func(context.Context) error { return nil }, func(context.Context) (func(*doctor.Facts), error) {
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

func TestASurveyIsNotReusedInAnOutage(t *testing.T) {
	var outage error
	ping := func(context.Context) error { return outage }
	poll := new(SurveyMemo).reusingResult("sqs:eu-west-1", ping, func(context.Context) (func(*doctor.Facts), error) {
		return func(*doctor.Facts) {}, outage
	})
	for _, outage = range []error{nil, nil, broker.ErrUnreachable, broker.ErrUnreachable, nil} {
		if _, err := poll(t.Context()); !errors.Is(err, outage) {
			t.Errorf("the poll says %v, and the broker %v", err, outage)
		}
	}
}

func TestARefusedPingCostsOneSurvey(t *testing.T) {
	var refusal error
	surveys := 0
	ping := func(context.Context) error { return refusal }
	poll := new(SurveyMemo).reusingResult("sqs:eu-west-1", ping, func(context.Context) (func(*doctor.Facts), error) {
		surveys++
		return func(*doctor.Facts) {}, nil
	})
	for i, step := range []struct {
		refusal error
		surveys int
	}{{nil, 1}, {nil, 1}, {broker.ErrPermission, 2}, {broker.ErrPermission, 2}, {nil, 3}, {errors.New("throttled"), 4}} {
		refusal = step.refusal
		if _, err := poll(t.Context()); err != nil || surveys != step.surveys {
			t.Errorf("poll %d says %v after %d surveys, want %d", i, err, surveys, step.surveys)
		}
	}
}
