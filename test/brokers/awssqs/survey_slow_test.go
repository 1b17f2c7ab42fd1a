//go:build slow

package awssqs

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
)

func survey(t *testing.T, b broker.Broker, queue string) broker.SourceSurvey {
	t.Helper()
	v, err := b.(broker.Surveyor).Survey(t.Context(), []string{queue})
	if err != nil {
		t.Fatal(err)
	}
	if len(v.Sources) != 1 || v.Sources[0].Queue != queue || v.Product != "Amazon SQS" {
		t.Fatalf("the survey is %+v", v)
	}
	return v.Sources[0]
}

func TestASurveyTellsNumbersAndWhatItCannotKnow(t *testing.T) {
	t.Parallel()
	s := kumoEnv(t)
	queue := s.newQueue(t)
	b := openWith(t, s.url, unchanged)
	if before := survey(t, b, queue); before.Err != nil || !before.OtherClient || len(before.Unknown) != 1 || before.ParkedErr != nil {
		t.Errorf("its places are missing, which the first session mends: %+v", before)
	}
	attach(t, b, broker.Subscription{Queue: queue, Hold: time.Hour})
	s.publish(t, queue, &broker.Message{Body: []byte("one")})
	s.publish(t, queue+parkedSuffix, &broker.Message{Body: []byte("parked")})
	seen := survey(t, b, queue)
	if seen.Err != nil || seen.OtherClient || seen.Ready != 1 || seen.Parked != 1 || seen.Consumers != -1 || seen.Retention != 4*24*time.Hour ||
		seen.ParkedRetention != 14*24*time.Hour || seen.NativeLimit != 0 || len(seen.Unknown) != 1 {
		t.Errorf("the survey is %+v", seen)
	}
}

func TestASurveyHasTheVisibilityTimeout(t *testing.T) {
	t.Parallel()
	s := kumoEnv(t)
	queue := s.newQueue(t)
	s.set(t, queue, map[string]string{"VisibilityTimeout": "120"})
	seen := survey(t, openWith(t, s.url, unchanged), queue)
	if seen.AckWait != 2*time.Minute || seen.AckWaitName != "visibility timeout" {
		t.Errorf("its %s is %v", seen.AckWaitName, seen.AckWait)
	}
}

func TestASurveyNamesAQueueThatIsMissing(t *testing.T) {
	t.Parallel()
	b := openWith(t, kumoURL(t), unchanged)
	seen := survey(t, b, "nobody-made-it")
	if !errors.Is(seen.Err, broker.ErrMissing) {
		t.Errorf("the survey is %+v", seen)
	}
}

func TestASurveyFollowsTheRedrivePolicy(t *testing.T) {
	t.Parallel()
	s := kumoEnv(t)
	b := openWith(t, s.url, unchanged)
	queue, dead := s.newName(), s.newName()
	s.create(t, dead, map[string]string{"MessageRetentionPeriod": "1209600"})
	policy := func(limit int) map[string]string {
		return map[string]string{"RedrivePolicy": fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":"%d"}`, s.arn(t, dead), limit)}
	}
	s.create(t, queue, policy(100))
	t.Cleanup(func() { s.deleteQueue(t, queue) })
	seen := survey(t, b, queue)
	if seen.NativeLimit != 100 || seen.Dead != dead || seen.DeadErr != nil || len(seen.DeadBounds) > 0 {
		t.Errorf("the survey is %+v", seen)
	}

	s.set(t, dead, map[string]string{"MessageRetentionPeriod": "345600"}) // no longer than the source's
	seen = survey(t, b, queue)
	if len(seen.DeadBounds) != 1 || !strings.Contains(seen.DeadBounds[0], dead) {
		t.Errorf("the survey is %+v", seen)
	}

	s.deleteQueue(t, dead)
	seen = survey(t, b, queue)
	if !errors.Is(seen.DeadErr, broker.ErrMissing) {
		t.Errorf("the survey is %+v", seen)
	}
}

func TestASurveyReportsLossyQueues(t *testing.T) {
	t.Parallel()
	s := kumoEnv(t)
	queue := s.newQueue(t)
	b := openWith(t, s.url, unchanged)
	attach(t, b, broker.Subscription{Queue: queue, Hold: time.Hour})
	s.set(t, queue+parkedSuffix, map[string]string{"MessageRetentionPeriod": "3600"})
	seen := survey(t, b, queue)
	if len(seen.ParkedBounds) != 1 || seen.ParkedRetention != time.Hour {
		t.Errorf("the survey is %+v", seen)
	}
	s.set(t, queue+parkedSuffix, map[string]string{"MessageRetentionPeriod": "1209600", "MaximumMessageSize": "1024"})
	seen = survey(t, b, queue)
	if !errors.Is(seen.ParkedErr, broker.ErrMismatch) {
		t.Errorf("the survey is %+v", seen)
	}
}

func TestASurveyWithoutReadPermission(t *testing.T) {
	t.Parallel()
	s := kumoEnv(t)
	queue := s.newQueue(t)
	seen := survey(t, openWith(t, s.url, withHTTPClient(denyingClient{"GetQueueAttributes": true})), queue)
	if !errors.Is(seen.Err, broker.ErrPermission) {
		t.Errorf("the survey is %+v", seen)
	}
	if _, err := openWith(t, "http://127.0.0.1:1", unchanged).(broker.Surveyor).Survey(t.Context(), []string{queue}); !errors.Is(err, broker.ErrUnreachable) {
		t.Errorf("the error is %v", err)
	}
}

func TestASurveyOfNoQueueStillAsksTheService(t *testing.T) {
	t.Parallel()
	cutting := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer cutting.Close()
	if _, err := openWith(t, cutting.URL, unchanged).(broker.Surveyor).Survey(t.Context(), nil); !errors.Is(err, broker.ErrUnreachable) {
		t.Errorf("the error is %v", err)
	}
	mayNotList := openWith(t, cutting.URL, withHTTPClient(denyingClient{"ListQueues": true}))
	if _, err := mayNotList.(broker.Surveyor).Survey(t.Context(), nil); err != nil {
		t.Error(err)
	}
}

func unchanged(*awssqs.Config) {}

func TestReadSettings_links_dead_letters_to_a_short_visibility_timeout(t *testing.T) {
	t.Parallel()
	s := kumoEnv(t)
	b := openWith(t, s.url, unchanged)
	queue, dead := s.newName(), s.newName()
	s.create(t, dead, map[string]string{"MessageRetentionPeriod": "1209600"})
	s.create(t, queue, map[string]string{"VisibilityTimeout": "1", "RedrivePolicy": fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":"3"}`, s.arn(t, dead))})
	for _, hasDeadLetters := range []bool{false, true} {
		if hasDeadLetters {
			s.publish(t, dead, &broker.Message{Body: []byte("one")})
		}
		r, err := b.(*awssqs.Broker).ReadSettings(t.Context(), queue)
		if err != nil || strings.Contains(strings.Join(r.Warnings, "\n"), "maxReceiveCount of 3") != hasDeadLetters {
			t.Errorf("with dead letters: %v; %+v, %v", hasDeadLetters, r, err)
		}
	}
}
