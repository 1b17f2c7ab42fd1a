package app

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// serveConfig returns the output of `holdfast console --print-config`: a configuration file with which serve would move
// the messages of the found queues into a store. allQueues says that the command named no queue. The file has no URL,
// because that may have a password.
func (b *ServedBroker) serveConfig(found *lookupResult, allQueues bool, headers dlqformat.Custom) string {
	text := "# holdfast serve --config serve.yaml\n# It moves the messages of these queues into the store.\n" +
		"# It takes the broker's URL from HOLDFAST_BROKER.\nstore:\n  url: sqlite:failures.db\nbrokers:\n  " + DefaultBroker + ":\n" +
		fmt.Sprintf("    namespace: %q\n", b.Config.Namespace)
	if allQueues {
		text += "    queues: [\"*\"] # watches every queue, and takes what Holdfast's consumers park\n"
	} else if len(found.workQueues) > 0 {
		text += "    queues:\n"
		for _, queue := range found.workQueues {
			text += fmt.Sprintf("      - %q\n", queue)
		}
	}
	if len(found.drainable) > 0 {
		text += "    dead_letters:\n"
	}
	for _, queue := range found.drainable {
		text += fmt.Sprintf("      - %q\n", queue)
	}
	for _, queue := range found.doubtful {
		text += fmt.Sprintf("    # left out, because a service may need its messages: %q\n", queue)
	}
	for _, queue := range found.archives {
		text += fmt.Sprintf("    # left out, because it only gets copies of another queue's dead letters: %q\n", queue)
	}
	for _, gap := range found.gaps {
		text += fmt.Sprintf("    # not read: %q\n", gap)
	}
	return text + formatHeaders(headers)
}

// formatHeaders returns the section "headers" of serve's file, or "" if h is empty. That section names the headers in
// which the user's own code records a failure.
func formatHeaders(h dlqformat.Custom) string {
	text := formatHeaderList("error", h.Error) + formatHeaderList("origin", h.Origin) +
		formatHeaderList("counter", h.Counter) + formatHeaderList("remove", h.Remove) + formatHeaderList("payload", h.Payload)
	if text == "" {
		return ""
	}
	return "headers:\n" + text
}

func formatHeaderList(key string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	text := "  " + key + ":\n"
	for i, name := range names {
		if !slices.Contains(names[:i], name) {
			text += fmt.Sprintf("    - %q\n", name)
		}
	}
	return text
}
