package errortext_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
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
		{fmt.Errorf("order 7: %w", holdfast.Park(refused)), "*net.OpError"},
		{errors.Join(refused), ""},
		{&holdfast.PanicError{Value: 7}, "panic"},
		{holdfast.Hold(typed{}), "HTTP 503"},
		{evilError{}, "errortext_test.evilError"},
		{holdfast.Park(nil), ""},
	} {
		if got := errortext.TypeName(c.err); got != c.want {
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
	if a, b := errortext.Fingerprint(holdfast.Park(fmt.Errorf("order %d: %w", 1, closed))), errortext.Fingerprint(holdfast.Park(fmt.Errorf("order %d: %w", 2, closed))); a != b {
		t.Errorf("one failure has two: %s, %s", a, b)
	}
	for _, err := range []error{nil, evilError{}, holdfast.Park(nil), holdfast.Park(evilError{}), errors.New("")} {
		if len(errortext.Fingerprint(err)) != 12 {
			t.Errorf("%T has none", err)
		}
	}
}

const maxErrorText = 2 << 10

func TestCutText(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("ö", 2000)
	whole := sha256.Sum256([]byte(long))
	cut, sum := errortext.Cut(long, maxErrorText)
	if len(cut) > maxErrorText || !utf8.ValidString(cut) || sum != hex.EncodeToString(whole[:]) {
		t.Errorf("cut to %d bytes, valid %v, sum %s", len(cut), utf8.ValidString(cut), sum)
	}
	if cut, sum := errortext.Cut("short", maxErrorText); cut != "short" || sum != "" {
		t.Errorf("a short text became %q with sum %q", cut, sum)
	}
	if cut, _ := errortext.Cut("a\xffb", maxErrorText); !utf8.ValidString(cut) {
		t.Errorf("bytes that are no text went through: %q", cut)
	}
}

func TestErrorTexts(t *testing.T) {
	t.Parallel()
	cause := errors.New("connection refused")
	tests := []struct {
		err         error
		text, cause string
	}{
		{holdfast.Park(fmt.Errorf("charge: %w", cause)), "charge: connection refused", "connection refused"},
		{holdfast.Park(cause), "connection refused", ""},
		{errors.Join(cause, errors.New("b")), "connection refused\nb", ""},
		{(*net.DNSConfigError)(nil), "an error of type *net.DNSConfigError that cannot be printed", ""},
	}
	for _, tt := range tests {
		if text, cause := errortext.Of(tt.err); text != tt.text || cause != tt.cause {
			t.Errorf("described as %q because of %q, want %q because of %q", text, cause, tt.text, tt.cause)
		}
	}
}

func TestCutText_keeps_the_frames_of_the_application(t *testing.T) {
	library := strings.Repeat("gorm.io/gorm.(*DB).Run(0x1)\n\t/go/pkg/mod/gorm.io/gorm@v1.0.0/run.go:1 +0x1\n", 60)
	err := &holdfast.PanicError{Value: "boom", Stack: []byte("goroutine 7 [running]:\n" + library + "shop.save()\n\t/app/repo.go:41\n" + library)}
	cut, sum := errortext.Cut(err.Error(), maxErrorText)
	if len(cut) > maxErrorText || sum == "" || !strings.Contains(cut, "repo.go:41") || broker.Fingerprint(cut) != errortext.Fingerprint(err) {
		t.Errorf("got %s", cut)
	}
}

func TestInGroup(t *testing.T) {
	inside, outside := holdfast.Park(fmt.Errorf("pay: %w", holdfast.InGroup(errors.New("a"), "bank"))), holdfast.InGroup(holdfast.Park(errors.New("b")), "bank")
	awaited := decide.Classify(holdfast.InGroup(holdfast.Await(errors.New("c"), nil), "bank"), nil, false).Failure
	if id := errortext.Fingerprint(inside); id != errortext.Fingerprint(outside) || id != errortext.Fingerprint(awaited) || id == errortext.Fingerprint(holdfast.InGroup(inside, "mail")) {
		t.Error("the outermost name does not decide the group")
	}
	if decide.Classify(outside, nil, false).Cause != decide.Rejected || holdfast.InGroup(nil, "bank") != nil {
		t.Error("the name has changed the result")
	}
}

func TestOf_masks_the_password_of_a_URL_and_keeps_the_group(t *testing.T) {
	for raw, want := range map[string]string{
		"no answer from postgres://app:s3@cret@db/shop": "no answer from postgres://app:xxxxx@db/shop",
		"redis://:secret@cache:6379 is down":            "redis://:xxxxx@cache:6379 is down",
		"GET http://api:8080/users/a@example.com: 404":  "GET http://api:8080/users/a@example.com: 404",
	} {
		err := fmt.Errorf("saving: %w", errors.New(raw))
		if text, cause := errortext.Of(err); text != "saving: "+want || cause != want {
			t.Errorf("%q, caused by %q", text, cause)
		}
		if errortext.Fingerprint(err) != broker.Fingerprint(err.Error()) {
			t.Errorf("%q has changed its group", raw)
		}
	}
}
