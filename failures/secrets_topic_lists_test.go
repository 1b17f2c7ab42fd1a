package failures

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
)

var fromListOfTopics = broker.Origin{Exchange: "resets", Queue: "*/mailer"}

func TestSensitiveKeys_refuse_a_list_of_topics_with_advice_that_works(t *testing.T) {
	t.Parallel()
	for _, list := range []string{"queue:resets,resets2/mailer", "queue:^resets/mailer"} {
		err := (&Policy{SensitiveKeys: []string{list}}).checkSensitiveKeys(nil)
		if err == nil || !strings.Contains(err.Error(), "queue:*/GROUP") || strings.Contains(err.Error(), "?") {
			t.Errorf("%s: %v", list, err)
		}
	}
	for _, advised := range []string{"queue:*/mailer", "queue:resets/mailer"} {
		rule := (&Policy{SensitiveKeys: []string{advised}}).secrets()
		if !rule.Match(fromListOfTopics, nil) || !rule.CoversPart("resets,resets2/mailer") {
			t.Errorf("serve or a consumer does not take %s for the list", advised)
		}
	}
}

func TestSensitiveKeys_with_a_wildcard_for_a_comma_hide_the_list_and_say_so(t *testing.T) {
	t.Parallel()
	p := Policy{SensitiveKeys: []string{"queue:resets?resets2/mailer"}}
	if !secretnames.WidenByTable(p.secrets(), resolve.Table{"kafka": {HasLists: true}}).Match(fromListOfTopics, nil) {
		t.Error("a stored message of the list is readable")
	}
	if p.secrets().Match(fromListOfTopics, nil) {
		t.Error("a wildcard that matches only another name would drop the message")
	}
	if !strings.Contains(p.String(), "stored and only hidden") {
		t.Errorf("the policy promises too much: %s", p)
	}
}
