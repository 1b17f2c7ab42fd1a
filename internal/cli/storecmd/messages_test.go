package storecmd

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

func TestMessages_says_how_far_a_search_came(t *testing.T) {
	now := time.Now()
	err := new(Session).reportSearchLimits(failures.Found{SearchedTo: now})
	if err == nil || !strings.Contains(err.Error(), render.Timestamp(now)) {
		t.Errorf("got %v", err)
	}
}
