package holdfast

import (
	"errors"
	"fmt"
	"net"
	"testing"
)

type evilError struct{}

func (evilError) Error() string { panic("text") }
func (evilError) Unwrap() error { panic("cause") }

func TestTypeOfAnError(t *testing.T) {
	t.Parallel()
	refused := &net.OpError{Op: "dial", Err: errors.New("refused")}
	for _, c := range []struct {
		err  error
		want string
	}{
		{errors.New("plain"), ""},
		{fmt.Errorf("order 7: %w", Park(refused)), "*net.OpError"},
		{errors.Join(refused), ""},
		{&PanicError{Value: 7}, "panic"},
		{Hold(typed{}), "HTTP 503"},
		{evilError{}, "holdfast.evilError"},
		{Park(nil), ""},
	} {
		if got := errorTypeName(c.err); got != c.want {
			t.Errorf("%T: %q, want %q", c.err, got, c.want)
		}
	}
}

type typed struct{}

func (typed) Error() string        { return "no answer" }
func (typed) HoldfastType() string { return "HTTP 503" }

func TestFingerprintOfAnyError(t *testing.T) {
	t.Parallel()
	closed := errors.New("closed")
	if a, b := fingerprintOf(Park(fmt.Errorf("order %d: %w", 1, closed))), fingerprintOf(Park(fmt.Errorf("order %d: %w", 2, closed))); a != b {
		t.Errorf("one failure has two: %s, %s", a, b)
	}
	for _, err := range []error{nil, evilError{}, Park(nil), Park(evilError{}), errors.New("")} {
		if len(fingerprintOf(err)) != 12 {
			t.Errorf("%T has none", err)
		}
	}
}
