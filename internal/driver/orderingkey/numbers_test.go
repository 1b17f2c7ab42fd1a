package orderingkey

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestANumberIsTheSameKeyAsItsText(t *testing.T) {
	for _, value := range []any{"4711", int16(4711), int32(4711), int64(4711), 4711.0} {
		if key := Of(&broker.Message{Headers: map[string]any{broker.HeaderOrderingKey: value}}); key != "4711" {
			t.Errorf("%T gives %q", value, key)
		}
	}
}
