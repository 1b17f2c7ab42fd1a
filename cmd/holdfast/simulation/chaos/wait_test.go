package chaos

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// TestRetryReportsWhyItWaits also shows that the reason has no class, which would get a fault skipped.
func TestRetryReportsWhyItWaits(t *testing.T) {
	t.Parallel()
	for name, cutOff := range map[string]time.Duration{"by_a_signal": 70 * time.Second, "by_its_limit": time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var said []string
				r := &run{Config: Config{Logf: func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }}}
				ctx, cancel := context.WithTimeoutCause(t.Context(), cutOff, errGraceOver)
				defer cancel()
				err := r.retry(ctx, "read", func() error { return broker.ErrPermission })
				why := "to read: " + broker.ErrPermission.Error()
				if !strings.HasSuffix(err.Error(), why) || isSkippable(err) || errors.Is(err, errGraceOver) != (cutOff < recoveryTimeout) {
					t.Errorf("the error: %v", err)
				}
				if len(said) == 0 || len(said) > 10 || !strings.HasSuffix(said[0], why) {
					t.Errorf("meanwhile it said %q", said)
				}
			})
		})
	}
}
