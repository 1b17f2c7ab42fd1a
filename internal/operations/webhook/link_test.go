package webhook

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
)

func TestTheTextOfTheJSONFormatHasALinkThatOpensAndMentionsNobody(t *testing.T) {
	const link = "https://ops.example/queue?broker=main&queue=orders"
	text := jsonBody(failures.Digest{Events: []failures.Notification{{Text: "<!channel>", Link: link}}})["text"].(string)
	if !strings.HasSuffix(text, link) || strings.Contains(text, "<") {
		t.Error(text)
	}
}
