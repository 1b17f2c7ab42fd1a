//go:build slow

package kafkaops

import (
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestOpenTransaction_counts_in_the_console(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.openTransaction()
		at := testenv.FreeAddress(s)
		s.write("serve.yaml", "store: {url: 'sqlite:store.db'}\nbrokers: {default: {namespace: "+s.name+", queues: ['$Q']}}\n")
		s.start("serve --config serve.yaml --every 1s --log-level error --listen " + at)
		s.awaitPage("http://"+at+"/doctor", behindTransaction)
		page := "http://" + at + "/queue?broker=default&queue=" + s.queue
		s.awaitPage(page, behindTransaction)
		s.awaitPage(page, "It has 9 messages")
	})
}

func TestOpenTransaction_does_not_block_a_group_that_has_passed_its_start(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.openTransaction()
		s.commit(s.group+"-audit", 2)
		sample, err := s.driver.Sample(s.Context(), s.queue+"-audit")
		s.must(err)
		if !sample.HasWork() || slices.ContainsFunc(sample.Partitions, func(p flow.Partition) bool { return p.Blocked > 0 }) {
			s.Errorf("the sample is %+v", sample)
		}
	})
}
