package engine_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
)

var wholeQueue = []string{"queue:" + queue}

func TestSensitiveKeys_turn_on_the_default_brake(t *testing.T) {
	t.Parallel()
	type config = holdfast.ConsumerConfig
	for name, c := range map[string]struct {
		config       config
		left, parked int // of 500 messages that a bad deploy cannot read
	}{
		"secrets":            {config{SensitiveKeys: wholeQueue}, 481, 0},
		"a brake of its own": {config{SensitiveKeys: wholeQueue, Brake: brake.Config{Share: 0.5, Min: 5}}, 496, 0},
		"turned off":         {config{SensitiveKeys: wholeQueue, Brake: brake.Off}, 0, 0},
		"no secrets":         {config{}, 0, 500},
	} {
		t.Run(name, func(t *testing.T) {
			c.config.Handler = failWith(holdfast.Malformed)
			withConsumer(t, c.config, func(tr *fixture) {
				tr.publishMany(500, "token")
				tr.advance(5 * time.Second)
				discarded := int(tr.consumer.Books().Discarded)
				if parked := len(tr.parked()); parked != c.parked || 500-parked-discarded != c.left {
					tr.Errorf("%d are parked and %d discarded", parked, discarded)
				}
				if isReady := tr.consumer.Health().Ready(); isReady != (c.left == 0) {
					tr.Errorf("ready is %v", isReady)
				}
			})
		})
	}
}

// A brake that the user has chosen would discard them after their last attempt.
func TestSensitiveKeys_with_the_default_brake_outlast_a_bad_deploy(t *testing.T) {
	t.Parallel()
	var fixedAt time.Time
	cfg := holdfast.ConsumerConfig{SensitiveKeys: wholeQueue, Handler: func(context.Context, *holdfast.Message) error {
		if time.Now().Before(fixedAt) {
			return errNoTariff
		}
		return nil
	}}
	withConsumerAfter(t, cfg, func(*fixture) { fixedAt = time.Now().Add(30 * time.Minute) }, func(tr *fixture) {
		tr.publishMany(100, "token")
		tr.advance(time.Hour)
		if b := tr.consumer.Books(); b.Done != 100 || b.Discarded != 0 {
			tr.Errorf("books: %+v", b)
		}
	})
}

func TestSensitiveKeys_give_requests_no_brake(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{SensitiveKeys: wholeQueue}
	cfg.Answer = func(context.Context, *holdfast.Message) (*holdfast.Reply, error) { return nil, errNoTariff }
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publishMany(50, "token")
		tr.advance(time.Minute)
		if tr.count(holdfast.EventBraked) > 0 || tr.consumer.Books().Discarded != 50 {
			tr.Errorf("books: %+v", tr.consumer.Books())
		}
	})
}
