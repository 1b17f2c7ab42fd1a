package holdfast

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"os"
	"reflect"
	"runtime/debug"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// maxErrorText is where error texts are cut, in bytes. The hash of the whole
// goes with them.
const maxErrorText = 2 << 10

// maxFirstError is smaller, because every later copy has to carry the first error.
const maxFirstError = 512

// maxTypeOrRelease is where the type of an error and a release are cut, in bytes.
const maxTypeOrRelease = 128

// buildVersion is the tag or the commit that the program was built from; empty where the
// build does not say.
var buildVersion = sync.OnceValue(func() string {
	b, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	if v := b.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	for _, s := range b.Settings {
		if s.Key == "vcs.revision" {
			return s.Value[:min(len(s.Value), 12)]
		}
	}
	return ""
})

// errorTypeName returns the outermost type in err's chain that says more than the text does. An error can supply a better name
// than its Go type with a HoldfastType method.
func errorTypeName(err error) (kind string) {
	defer func() {
		if recover() != nil {
			kind = ""
		}
	}()
	for ; err != nil; err = errors.Unwrap(err) {
		if named, ok := err.(interface{ HoldfastType() string }); ok {
			return named.HoldfastType()
		}
		switch kind := reflect.TypeOf(err).String(); {
		case strings.HasPrefix(kind, "*fmt."), strings.HasPrefix(kind, "*errors."), strings.HasPrefix(kind, "*holdfast."), strings.HasPrefix(kind, "*handlercall."):
		default:
			return kind
		}
	}
	return ""
}

// hostname is looked up once; it does not change under a running process.
var hostname = sync.OnceValue(func() string {
	h, _ := os.Hostname()
	return h
})

// newCapture builds the failure headers for a copy: the decision's counts on top of any earlier headers. The first
// failure's origin and time are never overwritten.
func newCapture(j *job, now time.Time) *broker.Capture {
	m, d := j.delivery.Message(), j.decision
	c := broker.Capture{FirstFailedAt: now, FailedAt: now, Origin: m.Origin, Token: m.ID}
	if earlier := j.driverFacts.Capture; earlier != nil {
		c = *earlier
	} else {
		c.ID = broker.CaptureID(m)
	}
	if c.Trace == "" {
		c.Trace = j.traceParent()
	}
	c.Attempt = d.attempt
	c.Lap = d.lap
	c.Crashes = d.crashes
	c.Reason = d.reason
	c.Host = hostname()
	c.Release = broker.CutText(j.session.consumer.cfg.Release, maxTypeOrRelease)
	if j.cause != nil {
		text, cause := errorTexts(j.cause)
		if d.fate != broker.FateRelease || d.lap != j.input.lap { // a free release keeps the time: see sameOutageWindow
			c.FailedAt = now
		}
		c.Error, c.ErrorSHA256 = cutText(text, maxErrorText)
		c.Cause, _ = cutText(cause, maxErrorText)
		c.Type = broker.CutText(errorTypeName(j.cause), maxTypeOrRelease)
		c.Failures = min(c.Failures, math.MaxInt32-1) + 1
		if c.FirstError == "" {
			c.FirstError, _ = cutText(fingerprint.CauseWithin(text, maxFirstError), maxFirstError)
		}
	}
	c.Wait = 0
	c.NotBefore = time.Time{}                                                           //nolint:staticcheck // only a duration is sure to shrink with each round
	if d.fate == broker.FateDelay || d.fate == broker.FateRelease && j.input.try == 0 { // an unrun message keeps its wait
		c.Wait = max(j.retryAfter-d.wait, 0)
	}
	c.Brake = ""
	c.RefusedSince = j.input.refusedSince
	if d.fate == broker.FatePark {
		c.RefusedSince = time.Time{}
		c.Brake = j.session.consumer.brakeSign()
	}
	j.captureID = c.ID
	return &c
}

// cutText shortens s to the given number of bytes, library frames first. If it cuts, it also returns the SHA-256 of the
// whole text. It replaces invalid UTF-8.
func cutText(s string, most int) (cut, sum string) {
	if len(s) > most {
		whole := sha256.Sum256([]byte(s))
		sum = hex.EncodeToString(whole[:])
		s = fingerprint.Shorten(s, most)
	}
	return toValidUTF8(s), sum
}

// fingerprintOf returns the group of any error, even one whose methods panic.
func fingerprintOf(err error) string {
	text, _ := errorTexts(err)
	return broker.Fingerprint(text)
}

func toValidUTF8(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return string([]rune(s))
}

// errorTexts returns the text of an error and of what it wraps. An error whose methods panic (such as a typed nil pointer)
// still gets a text.
func errorTexts(err error) (text, cause string) {
	defer func() {
		if v := recover(); v != nil {
			text = fmt.Sprintf("an error of type %T that cannot be printed", err)
			cause = ""
		}
	}()
	return fingerprint.Named(groupName(err), err.Error()), causeText(err)
}

// causeText returns the first text in err's chain that differs from err's own, such as the cause of a verdict's cause.
// Operators see it beside the error.
func causeText(err error) string {
	text := err.Error()
	for cause := errors.Unwrap(err); cause != nil; cause = errors.Unwrap(cause) {
		if t := cause.Error(); t != text {
			return t
		}
	}
	return ""
}
