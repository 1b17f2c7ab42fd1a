package failures

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/testenv/idtest"
)

func TestIncomingMessagesThatDifferAreNoDuplicates(t *testing.T) {
	digests := map[string]string{}
	for name, m := range map[string]*broker.Stored{
		"first":    {Message: &broker.Message{}},
		"id":       {Message: &broker.Message{ID: "x"}},
		"body":     {Message: &broker.Message{Body: []byte("x")}},
		"header":   {Message: &broker.Message{Headers: map[string]any{"tenant": "x"}}},
		"position": {Message: &broker.Message{}, Ref: "orders-7"},
	} {
		digests[name] = newIncomingMessage(m, envelope.Append(nil, m)).digest
	}
	idtest.Distinct(t, digests)
}
