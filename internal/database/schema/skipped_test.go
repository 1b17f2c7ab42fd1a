package schema

import (
	"log"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

func TestAProgramLogsTheTrueCauseOfASkippedMigration(t *testing.T) {
	defer log.SetOutput(os.Stderr)
	for cause, advice := range map[error]string{store.ErrBusy: "open transaction", store.ErrRefused: "owner", store.ErrFull: "remove the cause"} {
		var logged strings.Builder
		log.SetOutput(&logged)
		WarnOfSkipped(t.Context(), cause)
		line := logged.String()
		blamesTheRole := strings.Contains(line, "owner")
		if !strings.Contains(line, advice) || blamesTheRole != (advice == "owner") {
			t.Errorf("for %q, want only the advice %q: %s", cause, advice, line)
		}
	}
}
