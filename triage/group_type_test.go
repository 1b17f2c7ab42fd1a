package triage

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestGroups_go_by_type_without_an_error(t *testing.T) {
	groups := Groups{}
	former := Selection{Groups: []string{NewEntry(&broker.Stored{Message: &broker.Message{}, DeadLettered: "rejected"}, Detail{}).Group}}
	for kind, message := range map[string]*broker.Message{
		"paid.v10": {Type: "paid.v10"},
		"paid.v11": {Headers: map[string]any{"ce_type": []byte("paid.v11")}},
		"event":    {Body: []byte(`{"specversion":"1.0","type":"event"}`)},
		"nest":     {Body: []byte(`{"pattern":"nest","data":{}}`)},
		`App\Mail`: {Body: []byte(`{"displayName":"App\\Mail","job":"call","data":{}}`)},
	} {
		m := &broker.Stored{Message: message, DeadLettered: "rejected"}
		if groups.Add(m); !strings.HasSuffix(Failure(m), kind) || !former.Match(m, time.Now()) {
			t.Errorf("%q lacks %s, or its former id does not select it", Failure(m), kind)
		}
	}
	if n := len(groups.Sorted()); n != 5 {
		t.Errorf("%d groups", n)
	}
}
