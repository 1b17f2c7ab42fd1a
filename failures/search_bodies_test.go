package failures

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

func TestSearchSeesDecodedBodiesWithoutHiddenValues(t *testing.T) {
	m := &broker.Stored{Message: &broker.Message{Body: []byte("\x82\xa5order\xce\x00\x75\xae\x59\xa4card\xa44111")}}
	r, rules := parsedMessage{}, Hiding{Fields: []string{"card"}}.rules()
	r.Stored = m
	for word, want := range map[string]bool{"7712345": true, "4111": false} {
		if got := Filter(word).parts()[0].Eval(new(messageSearch).visiblePart(&r, nil, rules).Test) == filter.Yes; got != want {
			t.Errorf("%s found: %v", word, got)
		}
	}
}
