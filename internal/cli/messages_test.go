package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

func TestMessages_says_how_far_a_search_came(t *testing.T) {
	now := time.Now()
	err := new(desk).unsearched(failures.Found{SearchedTo: now})
	if err == nil || !strings.Contains(err.Error(), stamp(now)) {
		t.Errorf("got %v", err)
	}
}
