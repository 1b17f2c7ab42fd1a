package engine_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

type bill struct {
	ID     int    `json:"id"`
	Amount int    `json:"amount"`
	Note   string `json:"note"`
}

// strict says which of its fields are required.
type strict struct {
	ID int `json:"id"`
}

func (s *strict) Validate() error {
	if s.ID == 0 {
		return errors.New("id is missing")
	}
	return nil
}

func TestJSONPassesNoBodyOfZeros(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]bool{
		`{"id":7}`: true, `{"id":0}`: true, `{"ID":0,"more":1}`: true, `{"note":""}`: true,
		`null`: false, ` null `: false, `{}`: false, `{"order_id":7}`: false, `{"id":"7"}`: false, `[]`: false, ``: false, `{"id":`: false,
	} {
		if seen := reachesHandler[bill](t, body); seen != want {
			t.Errorf("%s: the handler was called: %v", body, seen)
		}
	}
	if reachesHandler[*bill](t, `null`) || reachesHandler[*bill](t, `{}`) || !reachesHandler[*bill](t, `{"id":7}`) {
		t.Error("a pointer is not treated as what it points to")
	}
	if !reachesHandler[[]int](t, `[]`) || !reachesHandler[int](t, `0`) || !reachesHandler[map[string]int](t, `{}`) || !reachesHandler[time.Time](t, `"0001-01-01T00:00:00Z"`) {
		t.Error("a zero that was sent was refused")
	}
}

func TestJSONAsksTheTypeWhatIsRequired(t *testing.T) {
	t.Parallel()
	if reachesHandler[strict](t, `{"id":0}`) || reachesHandler[*strict](t, `{"id":0}`) {
		t.Error("what the type refuses reached the handler")
	}
	if !reachesHandler[strict](t, `{"id":1}`) || !reachesHandler[*strict](t, `{"id":1}`) {
		t.Error("what the type takes did not reach the handler")
	}
}

// reachesHandler reports whether a handler for a T is called with the body. If not, it is
// malformed.
func reachesHandler[T any](t *testing.T, body string) (called bool) {
	t.Helper()
	err := holdfast.JSON(func(context.Context, T, *holdfast.Message) error { called = true; return nil })(
		t.Context(), &holdfast.Message{Body: []byte(body)})
	var reason interface{ HoldfastReason() string }
	if !called && (!errors.As(err, &reason) || reason.HoldfastReason() != string(holdfast.ReasonMalformed)) {
		t.Errorf("%s: refused as %v, which is not malformed", body, err)
	}
	return called
}
