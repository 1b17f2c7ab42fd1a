package gcppubsub

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestNotBefore_in_a_packed_capture_counts_only_on_our_copies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, r := decodingTransport(false), received(t, 0, nil)
		r.Message.Attributes = encodeChunks(attrCapture, map[string]any{
			"version": 1, "id": "a", "attempt": 2, "queue": l.source.queue, "not-before": time.Now().Add(time.Hour),
		})
		for from, want := range map[feed]time.Duration{feedBack: time.Hour, feedSource: 0} {
			if f := l.newDelivery(r, from, time.Now()).Facts(); f.Capture == nil || f.Capture.WaitLeft() != want {
				t.Errorf("%+v should wait %v: %v", f.Capture, want, f.CaptureErr)
			}
		}
	})
}

func TestACopyWithADueTimeWaitsUntilThen(t *testing.T) {
	t.Parallel()
	published := time.Unix(1_800_000_000, 0)
	for ahead, want := range map[time.Duration]time.Duration{time.Hour: time.Hour, 1000 * time.Hour: 24 * time.Hour} {
		due := strconv.FormatInt(published.Add(ahead).UnixMilli(), 10)
		m := &pubsubpb.PubsubMessage{PublishTime: timestamppb.New(published), Attributes: map[string]string{"holdfast-due": due}}
		if got := dueAt(m).Sub(published); got != want {
			t.Errorf("due in %v, it waits %v, want %v", ahead, got, want)
		}
	}
}
