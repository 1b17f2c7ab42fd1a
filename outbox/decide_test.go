package outbox

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

func TestDecide(t *testing.T) {
	again := Route{InFlight: 1, Refusals: 3}
	strict := Route{InFlight: 1, Refusals: 3, Strict: true}
	leave := store.Row{Entry: store.Entry{Leave: true}}
	say := func(class error) error { return fmt.Errorf("the broker said: %w", class) }
	tests := map[string]struct {
		route Route
		row   store.Row
		err   error
		want  store.Outcome
	}{
		"confirmed": {again, store.Row{}, nil, store.Outcome{State: store.Published}},
		"unrouted":  {again, store.Row{}, say(broker.ErrUnrouted), store.Outcome{State: store.Pending, Class: store.ClassUnrouted, Refused: true, Wait: time.Second}},
		"missing":   {again, store.Row{}, say(broker.ErrMissing), store.Outcome{State: store.Pending, Class: store.ClassMissing, Refused: true, Wait: time.Second}},
		"permission, too often": {
			strict,
			store.Row{Refusals: 2},
			say(broker.ErrPermission),
			store.Outcome{State: store.Failed, Class: store.ClassPermission, Refused: true, Holds: true},
		},
		"invalid":     {again, store.Row{}, say(broker.ErrConfig), store.Outcome{State: store.Failed, Class: store.ClassInvalid}},
		"unsupported": {strict, store.Row{}, say(broker.ErrUnsupported), store.Outcome{State: store.Failed, Class: store.ClassInvalid, Holds: true}},
		"expired":     {strict, store.Row{}, errExpired, store.Outcome{State: store.Failed, Class: store.ClassExpired}},
		"refused": {
			again,
			store.Row{Refusals: 1},
			say(broker.ErrRefused),
			store.Outcome{State: store.Pending, Class: store.ClassRefused, Refused: true, Wait: 2 * time.Second},
		},
		"refused by some queues": {
			again,
			store.Row{},
			worseError(say(broker.ErrUnrouted), say(broker.ErrPartly)),
			store.Outcome{State: store.Pending, Class: store.ClassRefused, Refused: true, Unknown: true, Wait: time.Second},
		},
		"refused by some queues, left": {again, leave, say(broker.ErrPartly), store.Outcome{State: store.Failed, Class: store.ClassUnknown, Unknown: true}},
		"refused too often": {
			again,
			store.Row{Refusals: 2},
			say(broker.ErrRefused),
			store.Outcome{State: store.Failed, Class: store.ClassRefused, Refused: true},
		},
		"unknown, first": {
			again,
			store.Row{},
			say(broker.ErrUnknown),
			store.Outcome{State: store.Pending, Class: store.ClassUnknown, Unknown: true},
		},
		"unknown, later": {
			again,
			store.Row{Unknowns: 2},
			say(broker.ErrUnknown),
			store.Outcome{State: store.Pending, Class: store.ClassUnknown, Unknown: true, Wait: 2 * minBackoff},
		},
		"unknown, left": {
			again,
			leave,
			say(broker.ErrUnknown),
			store.Outcome{State: store.Failed, Class: store.ClassUnknown, Unknown: true},
		},
		"an error of no class may mean anything": {
			again,
			leave,
			say(errors.New("what")),
			store.Outcome{State: store.Failed, Class: store.ClassUnknown, Unknown: true},
		},
		"never sent":         {again, leave, say(broker.ErrClosed), store.Outcome{State: store.Pending}},
		"broker unreachable": {again, store.Row{}, say(broker.ErrUnreachable), store.Outcome{State: store.Pending}},
		"login refused":      {again, store.Row{}, say(broker.ErrCredentials), store.Outcome{State: store.Pending}},
		"its destination is missing": {
			again,
			store.Row{},
			&unsentError{store.ClassMissing, say(broker.ErrMissing)},
			store.Outcome{State: store.Pending, Class: store.ClassMissing},
		},
		"it waits for another": {again, store.Row{}, errBehindEarlierRow, store.Outcome{State: store.Pending}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			test.row.ID = "id"
			test.want.ID, test.want.Confirmed = "id", 5
			got := decide(test.route, &test.row, 5, test.err)
			if told := got.Error != ""; told != (got.Class != store.ClassNone) {
				t.Errorf("the text is %q and the class %q", got.Error, got.Class)
			}
			got.Error = ""
			if !reflect.DeepEqual(got, test.want) {
				t.Errorf("got  %+v\nwant %+v", got, test.want)
			}
		})
	}
}

// TestDecide_invariants lists what must not happen whatever the error is.
func TestDecide_invariants(t *testing.T) {
	errs := []error{
		nil, broker.ErrUnrouted, broker.ErrMissing, broker.ErrPermission, broker.ErrConfig, broker.ErrUnsupported, broker.ErrRefused,
		broker.ErrUnknown, broker.ErrClosed, broker.ErrUnreachable, broker.ErrCredentials, broker.ErrMismatch, errors.New("x"), errBehindEarlierRow,
	}
	for _, a := range errs {
		for _, b := range errs {
			err := worseError(a, b)
			left := decide(Route{Refusals: 3}, &store.Row{Entry: store.Entry{Leave: true}}, 0, err)
			if (a == nil && b == nil) != (left.State == store.Published) {
				t.Errorf("%v and %v: %s", a, b, left.State)
			}
			for _, one := range []error{a, b} {
				if what, _ := classifyPublishError(one); what == effectUnknown && (left.State != store.Failed || left.Class != store.ClassUnknown) {
					t.Errorf("%v and %v, to be left: %s", a, b, left.State)
				}
			}
		}
	}
}

func TestStorableErrorText(t *testing.T) {
	got := storableErrorText(errors.New("a\x00b\xff" + strings.Repeat("é", maxErrorText)))
	if !strings.HasPrefix(got, "a\uFFFDb\uFFFDé") || len(got) > maxErrorText+10 || !store.IsText(got) {
		t.Errorf("%d bytes: %.20q", len(got), got)
	}
}

// A refused row holds its ordering key while it waits, and must not do so after it has expired.
func TestDecide_waitsNoLongerThanTheRowLives(t *testing.T) {
	for _, left := range []time.Duration{time.Minute, -time.Minute} {
		row := store.Row{Entry: store.Entry{Expires: time.Now().Add(left)}, Refusals: 20}
		if o := decide(Route{Refusals: 30}, &row, 0, broker.ErrUnrouted); o.Wait <= 0 || o.Wait > time.Minute {
			t.Errorf("a row that expires in %v waits for %v", left, o.Wait)
		}
	}
}

// Whoever reads that a row was not published may send the message again under another id.
func TestDecide_saysThatAFailedRowMayHaveArrived(t *testing.T) {
	for _, c := range []struct {
		unknowns  int
		confirmed uint32
		err       error
		want      bool
	}{
		{0, 0, errExpired, false},
		{0, 0, broker.ErrRefused, false},
		{1, 0, errExpired, true},
		{0, 1, broker.ErrUnrouted, true},
		{0, 0, broker.ErrPartly, true},
	} {
		o := decide(Route{Refusals: 1}, &store.Row{Unknowns: c.unknowns}, c.confirmed, c.err)
		if strings.Contains(o.Error, "some queues may have it") != c.want {
			t.Errorf("%+v: %q", c, o.Error)
		}
	}
}

func TestDecide_which_failed_row_blocks_its_key(t *testing.T) {
	overtaken := map[string]string{store.HeaderOvertaken: "true"}
	for name, test := range map[string]struct {
		route   Route
		headers map[string]string
		err     error
		blocks  bool
	}{
		"by default":            {Route{}, nil, broker.ErrConfig, true},
		"expired":               {Route{}, nil, errExpired, false},
		"may be overtaken":      {Route{Overtake: true}, nil, broker.ErrConfig, false},
		"was overtaken":         {Route{}, overtaken, broker.ErrConfig, false},
		"was overtaken, strict": {Route{Strict: true}, overtaken, broker.ErrConfig, true},
		"was published before":  {Route{}, map[string]string{store.HeaderRepublished: "1"}, broker.ErrConfig, false},
	} {
		row := store.Row{Entry: store.Entry{OrderingKey: "k", Headers: test.headers}}
		if got := decide(test.route, &row, 0, test.err); got.State != store.Failed || got.Holds != test.blocks {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
