package filter_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

func TestNameGroups(t *testing.T) {
	t.Parallel()
	queues := []string{"a/y", "a/x", "b/x", "a/x"}
	for text, want := range map[string]string{
		"queue:a group:5b0c": "queue:a/x queue:a/y group:5b0c",
		"queue:a queue:c":    "queue:a/x queue:a/y queue:c",
		"queue:a OR queue:b": "queue:a/x OR queue:a/y OR queue:b/x",
		"-queue:a":           "-queue:a",
		"queue:b/x":          "queue:b/x",
	} {
		if got := filter.NameGroups(text, queues); got != want {
			t.Errorf("%s becomes %s, not %s", text, got, want)
		}
	}
}

func TestListDoubt(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"queue:resets": true, "queue:resets/mailer": true,
		"queue:resets/audit": false, "queue:resets queue:*/mailer": false, "-queue:resets": false, "timeout": false,
	} {
		root, err := filter.Parse(text, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if doubt := root.ListDoubt("*/mailer"); strings.HasSuffix(doubt, "queue:*/mailer") != want {
			t.Errorf("%s: %q", text, doubt)
		}
	}
}

func TestAnUnquotedListOfTopicsGetsAdviceThatWorks(t *testing.T) {
	t.Parallel()
	const quoted = `queue:"orders,payments/audit"`
	if _, err := filter.Parse("queue:orders,payments/audit", time.Now()); err == nil || !strings.Contains(err.Error(), quoted) {
		t.Errorf("got %v", err)
	}
	if _, err := filter.Parse(quoted, time.Now()); err != nil {
		t.Error(err)
	}
}
