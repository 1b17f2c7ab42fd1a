package outboxcmd

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

func TestDeprecated_setaside_JSON_has_redrives(t *testing.T) {
	line, err := json.Marshal(newAsideLine(store.Aside{Replays: 2, ReplayedAt: time.Now()}))
	if err != nil || !strings.Contains(string(line), `"redrives":2,"redriven_at":"`) {
		t.Errorf("%s: %v", line, err)
	}
}
