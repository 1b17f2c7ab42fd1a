package service

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

type billingRecords struct{ store.Inbox }

func (billingRecords) Inboxes(context.Context) ([]store.InboxStatus, error) {
	return []store.InboxStatus{{Consumer: "billing"}}, nil
}

func TestANameWithoutRecordsMayBeNewOrATypo(t *testing.T) {
	var logged strings.Builder
	logger := slog.New(slog.NewTextHandler(&logged, nil))
	warnOfUnknownName(t.Context(), billingRecords{}, "billing", logger)
	if logged.Len() > 0 {
		t.Errorf("a name with records gets a warning: %s", &logged)
	}
	warnOfUnknownName(t.Context(), billingRecords{}, "loyalty", logger)
	for _, text := range []string{"loyalty", "billing", "normal until", "spelled"} {
		if !strings.Contains(logged.String(), text) {
			t.Errorf("the warning lacks %q: %s", text, &logged)
		}
	}
}
