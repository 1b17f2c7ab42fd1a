package awssqs

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/idtest"
)

func TestEachPublicationHasADeduplicationIDOfItsOwn(t *testing.T) {
	row := &broker.Message{ID: "1", Outbox: &broker.OutboxRow{ID: "1"}}
	long := strings.Repeat("k", 200)
	idtest.Distinct(t, map[string]string{
		"plain":            deduplicationID(&broker.Message{ID: "1"}, ""),
		"plain again":      deduplicationID(&broker.Message{ID: "1"}, ""),
		"row":              deduplicationID(row, ""),
		"another row":      deduplicationID(&broker.Message{ID: "1", Outbox: &broker.OutboxRow{ID: "2"}}, ""),
		"long key":         deduplicationID(row, long+"a"),
		"another long key": deduplicationID(row, long+"b"),
		"republished":      deduplicationID(&broker.Message{ID: "1", Outbox: row.Outbox, Headers: map[string]any{broker.HeaderOutboxRepublished: 1}}, ""),
	})
}
