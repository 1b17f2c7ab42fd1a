package sidecar

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

type publishFunc func(context.Context, *broker.Message) error

func (f publishFunc) Publish(ctx context.Context, _ broker.Target, m *broker.Message) error {
	return f(ctx, m)
}

func TestSend_says_whether_the_message_may_have_arrived(t *testing.T) {
	const good = `{"send":"1","message":{"queue":"q"}}`
	for _, c := range []struct {
		line           string
		broker         error
		fails, unknown bool
	}{
		{good, nil, false, false},
		{good, broker.ErrUnreachable, true, false},
		{good, broker.ErrUnrouted, true, false},
		{good, broker.ErrUnknown, true, true},
		{`{"send":"1","message":{"exchange":"x","mandatory":false}}`, optional.ErrNoSubscriber, false, false},
		{`{"send":"1","message":{"exchange":"gone","mandatory":false}}`, broker.ErrUnrouted, true, false},
		{`{"send":"1","message":{"queue":"q","body":"not base64"}}`, nil, true, false},
		{`{"send":"1","message":{"queue":"q","binary_key":true}}`, nil, true, false},
		{`{"send":"1"}`, nil, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := startProgramFixture(t, ProgramConfig{Publisher: NewPublisher(publishFunc(func(context.Context, *broker.Message) error { return c.broker }))})
			f.say(c.line, "")
			if got := f.next(); got["sent"] != "1" || got["message_id"] == "" || (got["error"] != nil) != c.fails || (got["unknown"] != nil) != c.unknown {
				t.Errorf("%s with %v: %v", c.line, c.broker, got)
			}
		})
	}
}

func TestSend_keeps_the_order_of_a_key(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := []string{"3s", "2s", "1s"} // how long the broker takes
		f := startProgramFixture(t, ProgramConfig{Publisher: NewPublisher(publishFunc(func(_ context.Context, m *broker.Message) error {
			takes, err := time.ParseDuration(m.ID)
			time.Sleep(takes)
			return err
		}))})
		for _, id := range want {
			f.say(`{"send":"ID","message":{"queue":"q","ordering_key":"k","message_id":"ID"}}`, id)
		}
		var got []string
		for range want {
			got = append(got, fmt.Sprint(f.next()["sent"]))
		}
		if !slices.Equal(got, want) {
			t.Errorf("stored in the order %v", got)
		}
	})
}
