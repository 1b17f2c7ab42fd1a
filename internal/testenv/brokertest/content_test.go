package brokertest

import (
	"reflect"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/wholemessage"
)

// The content cases name each field by hand, so a new one would be tested on no driver.
func TestContentCases_set_and_compare_every_field(t *testing.T) {
	comparedApart := []string{"Body", "Headers", "Timestamp", "OrderingKey"}
	full := (&fixture{env: &Env{}}).fullMessage()
	for _, name := range wholemessage.Fields() {
		if name == "Priority" || slices.Contains(comparedApart, name) { // only RabbitMQ has priorities
			continue
		}
		without := *full
		reflect.ValueOf(&without).Elem().FieldByName(name).SetZero()
		if properties(&without) == properties(full) {
			t.Errorf("fullMessage does not set %T.%s, or properties leaves it out", broker.Message{}, name)
		}
	}
}
