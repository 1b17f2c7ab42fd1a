package subscribers

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

func answer(err error) Lookup { return func(context.Context) error { return err } }

func TestCheck_refuses_only_on_a_definite_answer(t *testing.T) {
	nobody, missing, denied, throttled := optional.ErrNoSubscriber, broker.ErrUnrouted, broker.ErrPermission, broker.ErrUnreachable
	for name, c := range map[string]struct {
		answers         []error
		refused, nobody bool
	}{
		"somebody":                         {answers: []error{nil}},
		"nobody":                           {[]error{nil, nobody}, true, true},
		"no topic":                         {[]error{missing}, true, false},
		"denied":                           {answers: []error{denied}},
		"throttled after somebody":         {answers: []error{nil, throttled}},
		"throttled after nobody":           {[]error{nobody, throttled, denied}, true, false},
		"denied after no topic":            {answers: []error{missing, denied}},
		"nobody after a failure":           {[]error{throttled, nobody}, true, true},
		"throttled after a new subscriber": {answers: []error{nobody, nil, throttled}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var cache Cache
			var err error
			for _, result := range c.answers {
				time.Sleep(PauseAfterFailure)
				err = cache.Check(t.Context(), "orders", answer(result))
			}
			hasRightClass := errors.Is(err, broker.ErrUnrouted) == c.refused && errors.Is(err, nobody) == c.nobody
			if (err != nil) != c.refused || !hasRightClass || errors.Is(err, denied) {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

func TestCheck_makes_about_one_lookup_a_second_for_busy_publishers(t *testing.T) {
	const seconds = 60
	for result, most := range map[error]int64{nil: seconds, optional.ErrNoSubscriber: seconds + refusalBurst + 1, broker.ErrPermission: seconds / 10} {
		synctest.Test(t, func(t *testing.T) {
			var cache Cache
			var lookups atomic.Int64
			var all sync.WaitGroup
			end := time.Now().Add(seconds * time.Second)
			for range 64 {
				all.Go(func() {
					for ; time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
						_ = cache.Check(t.Context(), "orders", func(context.Context) error {
							lookups.Add(1)
							time.Sleep(100 * time.Millisecond)
							return result
						})
					}
				})
			}
			all.Wait()
			if n := lookups.Load(); n > most || n < most*3/4 {
				t.Errorf("with the answer %v: %d lookups, want about %d", result, n, most)
			}
		})
	}
}

func TestCheck_notices_a_new_subscriber_at_once(t *testing.T) {
	var cache Cache
	if cache.Check(t.Context(), "orders", answer(optional.ErrNoSubscriber)) == nil {
		t.Error("it passed without a subscriber")
	}
	if err := cache.Check(t.Context(), "orders", answer(nil)); err != nil {
		t.Error(err)
	}
}

func TestCheck_leaves_time_to_publish_if_a_lookup_hangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := new(Cache).Check(ctx, "orders", func(context.Context) error {
			<-t.Context().Done()
			return broker.ErrUnreachable
		})
		if err != nil || ctx.Err() != nil {
			t.Errorf("got %v, and the context has %v", err, ctx.Err())
		}
	})
}

func TestCheck_remembers_nobody_among_many_destinations(t *testing.T) {
	var cache Cache
	_ = cache.Check(t.Context(), "orders", answer(optional.ErrNoSubscriber))
	for i := range 2 * maxDestinations {
		_ = cache.Check(t.Context(), strconv.Itoa(i), answer(nil))
	}
	if n := len(cache.destinations); n > maxDestinations {
		t.Errorf("it has %d entries", n)
	}
	if cache.Check(t.Context(), "orders", answer(broker.ErrPermission)) == nil {
		t.Error("it has forgotten that nobody subscribes")
	}
}
