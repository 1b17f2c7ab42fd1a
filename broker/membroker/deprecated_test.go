package membroker_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func TestDeprecated_DeclareTransientQueue_has_no_hold(t *testing.T) {
	b := membroker.New()
	defer b.Close()
	b.DeclareQueue("existing")
	for _, name := range []string{"existing", "new"} {
		b.DeclareTransientQueue(name)
		s, err := b.Open(t.Context(), broker.Subscription{Queue: name, Hold: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		if s.Capabilities().Hold {
			t.Errorf("queue %q can hold", name)
		}
	}
}
