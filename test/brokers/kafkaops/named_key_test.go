//go:build servers

package kafkaops

import (
	"fmt"
	"net/http"
	"testing"
)

// With a key that the driver does not know, only a prefetch of records can wait in their places.
func TestOrderBy_with_the_records_own_key_lets_more_than_the_prefetch_wait(t *testing.T) {
	t.Parallel()
	for _, field := range []string{"ordering_key", "key"} {
		t.Run(field, func(t *testing.T) {
			onEachKafka(t, func(s *site) {
				var keys []string
				for i := range 50 {
					keys = append(keys, fmt.Sprint("key-", i))
				}
				s.produceKeys(2, keys...)
				s.startService(http.StatusInternalServerError, "--order-by", field, "--prefetch 10 --exhausted hold")
				s.awaitCounts(50, 50, 0)
			})
		})
	}
}
