package webhook

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file turns a digest, which is a batch of notifications, into the requests that each kind of receiver accepts.

const (
	formatJSON       = "json"
	formatSlack      = "slack"
	formatTeams      = "teams"
	formatGoogleChat = "google_chat"
	formatPagerDuty  = "pagerduty"

	// maxChatBytes is below the smallest limit of the chats: Teams takes about 28 KB.
	maxChatBytes = 24_000

	maxSummaryBytes = 1024 // PagerDuty's limit
	maxOwnerBytes   = 200
)

var formats = []string{formatJSON, formatSlack, formatTeams, formatGoogleChat, formatPagerDuty}

var formatOfDomain = map[string]string{
	"chat.googleapis.com":   formatGoogleChat,
	"webhook.office.com":    formatTeams,
	"logic.azure.com":       formatTeams,
	"api.powerplatform.com": formatTeams,
	"api.powerautomate.com": formatTeams,
}

// format returns the configured format, or else guesses it from the URL.
func (h Hook) format() string {
	u, err := url.Parse(h.URL)
	if h.Format != "" || err != nil { // Check reports an invalid URL
		return h.Format
	}
	within := func(domain string) bool { return strings.HasSuffix("."+strings.ToLower(u.Hostname()), "."+domain) }
	switch {
	case h.RoutingKey != "", within("pagerduty.com") && u.Path == "/v2/enqueue":
		return formatPagerDuty
	case within("hooks.slack.com") && strings.HasPrefix(u.Path, "/services/"):
		// Other paths get the full JSON, because the trigger of a Slack workflow may read any of its fields.
		return formatSlack
	}
	for domain, format := range formatOfDomain {
		if within(domain) {
			return format
		}
	}
	return formatJSON
}

type object = map[string]any

// request is one POST, with the events that it delivers.
type request struct {
	body   object
	events []failures.Notification
}

// requests returns the POSTs that deliver a digest in the hook's format.
func (h Hook) requests(d failures.Digest) []request {
	switch h.format() {
	case formatSlack:
		return chatRequests(d, slackBody)
	case formatTeams:
		return chatRequests(d, teamsBody)
	case formatGoogleChat:
		return chatRequests(d, googleChatBody)
	case formatPagerDuty:
		return pagerDutyRequests(d, h.RoutingKey)
	}
	return []request{{jsonBody(d), d.Events}}
}

// chatRequests halves a digest until each part fits a message.
func chatRequests(d failures.Digest, bodyOf func(failures.Digest) object) []request {
	body := bodyOf(d)
	encoded, err := json.Marshal(body) // post reports an error
	if err != nil || len(encoded) <= maxChatBytes || len(d.Events) < 2 {
		return []request{{body, d.Events}}
	}
	half := len(d.Events) / 2
	first := chatRequests(failures.Digest{Events: d.Events[:half]}, bodyOf)
	return append(first, chatRequests(failures.Digest{Events: d.Events[half:], More: d.More}, bodyOf)...)
}

// eventLine returns the text of a notification as one line. With a line break, an error text could pose as another
// notification.
func eventLine(n failures.Notification) string {
	text := n.Text
	if n.Owner != "" {
		text += " (owner: " + broker.CutText(n.Owner, maxOwnerBytes) + ")"
	}
	return strings.Join(strings.Fields(text), " ")
}

// moreLine mentions the notifications that are left for a later digest.
func moreLine(d failures.Digest) string { return fmt.Sprintf("and %d more, which follow", d.More) }

func chatText(d failures.Digest, escaper *strings.Replacer) string {
	var lines []string
	for _, n := range d.Events {
		lines = append(lines, escaper.Replace(strings.TrimSpace(eventLine(n)+" "+n.Link)))
	}
	if d.More > 0 {
		lines = append(lines, moreLine(d))
	}
	return strings.Join(lines, "\n")
}

// The escapers keep an error text from mentioning people. Google Chat has no escapes, so it gets similar characters.
var (
	slackEscaper      = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	jsonEscaper       = strings.NewReplacer("<", "&lt;", ">", "&gt;") // a receiver that shows the text as it is needs the & of a link
	googleChatEscaper = strings.NewReplacer("<", "‹", ">", "›", "`", "'")
)

func slackBody(d failures.Digest) object {
	return object{"text": chatText(d, slackEscaper), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false}
}

// jsonBody is the default format. It has the events themselves, in addition to the text for Slack.
func jsonBody(d failures.Digest) object {
	body := slackBody(d)
	body["text"] = chatText(d, jsonEscaper)
	body["events"] = d.Events
	body["more"] = d.More
	return body
}

func googleChatBody(d failures.Digest) object { return object{"text": chatText(d, googleChatEscaper)} }

// teamsBody is an Adaptive Card of text runs, which Teams does not read as Markdown. It keeps the fields of jsonBody,
// because the same hosts also run a company's own flows, which may read those.
func teamsBody(d failures.Digest) object {
	var blocks []object
	add := func(runs ...object) { blocks = append(blocks, object{"type": "RichTextBlock", "inlines": runs}) }
	for _, n := range d.Events {
		runs := []object{{"type": "TextRun", "text": eventLine(n) + " "}}
		if n.Link != "" {
			runs = append(runs, object{"type": "TextRun", "text": "Open", "selectAction": object{"type": "Action.OpenUrl", "url": n.Link}})
		}
		add(runs...)
	}
	if d.More > 0 {
		add(object{"type": "TextRun", "text": moreLine(d)})
	}
	card := object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": blocks}
	body := jsonBody(d)
	body["type"] = "message"
	body["attachments"] = []object{{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card}}
	return body
}

var pagerDutySeverities = map[string]string{
	incident.Braked: "critical", incident.Stalled: "critical", incident.Stuck: "critical", incident.Failing: "critical", incident.BrokerLost: "critical",
	incident.Held: "warning", incident.Untaken: "warning", incident.FallingBehind: "warning", incident.Paused: "warning", incident.Approval: "info",
	incident.Found: "info", incident.CannotWrite: "critical",
}

// pagerDutyRequests makes one request for each notification. Those about one incident share a dedup_key, so the
// notification that the incident is over resolves its alert.
func pagerDutyRequests(d failures.Digest, routingKey string) (all []request) {
	for _, n := range d.Events {
		if n.Kind == "plan_finished" { // good news must not wake anybody
			continue
		}
		body := object{
			"routing_key": routingKey, "event_action": "trigger", "dedup_key": "holdfast-" + shortHash(cmp.Or(n.Incident, n.ID)), "client": "Holdfast",
			"payload": object{
				"summary": broker.CutText(eventLine(n), maxSummaryBytes), "source": cmp.Or(n.Site, "holdfast"),
				"severity": cmp.Or(pagerDutySeverities[n.Kind], "error"), "class": n.Kind, "custom_details": n,
			},
		}
		if n.Kind == incident.Over {
			body["event_action"] = "resolve"
		}
		if n.Link != "" {
			body["client_url"] = n.Link
		}
		all = append(all, request{body, []failures.Notification{n}})
	}
	return all
}
