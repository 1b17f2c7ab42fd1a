package doctor

import (
	"strings"
	"testing"
	"time"
)

// A queue is idle since somebody has last used it, if only to browse it: its messages can be much older.
func TestBrowsingDoesNotLowerTheReportedAge(t *testing.T) {
	f := healthyFacts()
	dlx(f.RabbitMQ, nil)
	q := dlq(f.RabbitMQ)
	q.Messages, q.IdleSince = 5, f.Now.Add(-26*time.Second)
	for _, found := range Examine(f).Findings {
		if found.ID == "HF027" {
			if !strings.Contains(found.Summary, "the oldest for at least 26 seconds") {
				t.Error(found.Summary)
			}
			return
		}
	}
	t.Error("HF027 was not found")
}
