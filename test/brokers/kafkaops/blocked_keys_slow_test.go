//go:build slow

package kafkaops

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/health"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// fillLedger lets so many keys fail, with no success between them, that the partition does not reach the healthy record
// after them for minutes. It returns when the ledger has grown once, so that the next growth is some time away.
func (s *site) fillLedger() *holdfast.Consumer {
	var keys []string
	for i := range 8000 {
		keys = append(keys, fmt.Sprint("fail-", i))
	}
	s.produceKeys(1, append(keys, "good")...)
	c, _ := s.consumeKeys(time.Hour)
	s.eventually("the ledger has grown", func() bool { return c.Health().Books.Delayed > 2000 })
	return c
}

func TestBlockedKey_is_no_backlog_and_no_stuck_partition(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceKeys(2000, "fail-anna", "good") // these become a tail
		s.produceKeys(5, "fail-bert", "good")    // these stay open
		s.produceKeys(3, "fail-bert")            // these lie beyond the ledger's end
		c, stop := s.consumeKeys(time.Hour)
		s.awaitCounts(2, 2006, 0)
		s.run(testenv.ExitOK, "queue $Q", "0 failed, 2 retrying, 0 waiting, 2,006 behind a blocked key", errCustomerIsDown.Error(), "!HF13", "!stays at offset", "!no record left")
		s.run(testenv.ExitOK, "queue $Q --output json", `"behind_key":2006`, `"waiting":0`)
		s.run(testenv.ExitOK, "doctor --queue $Q --fail-on warning", "!HF135", "!stays at offset")
		if check := c.Check(); check.Reason == health.BlockedByKeys {
			s.Errorf("%+v", check)
		}

		stop()
		s.produceKeys(4, "good")
		s.run(testenv.ExitOK, "queue $Q", "2 retrying, 4 waiting, 2,006 behind a blocked key", "HF130")
	})
}

func TestBlockedKey_of_OrderBy_is_no_stuck_partition(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceKeys(5, "fail-anna", "good")
		_, stop := s.consumeKeysBy(func(m *holdfast.Message) string { return string(m.Body) }, time.Hour)
		s.awaitCounts(1, 4, 0)
		s.run(testenv.ExitOK, "queue $Q", "1 retrying, 0 waiting, 4 behind a blocked key", "!HF135")
		stop()
		s.run(testenv.ExitOK, "queue $Q", "1 retrying, 4 waiting", "HF130")
	})
}

func TestBlockedKey_does_not_hide_a_stuck_partition(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceKeys(3, "fail-anna", "good")
		s.consumeKeys(time.Hour)
		s.awaitCounts(1, 2, 0)
		s.produceKeys(1, "hang")
		s.run(testenv.ExitIncomplete, doctor, "HF135", "partition $T/0 stays at offset 6", "!ledger")
	})
}

func TestFullLedger_shows_in_health_and_queue(t *testing.T) {
	onEachKafka(t, func(s *site) {
		c := s.fillLedger()
		s.eventually("health says so", func() bool { return c.Check().Reason == health.BlockedByKeys })
		s.run(testenv.ExitOK, "queue $Q", "error HF135: in partition $T/0, blocked keys have filled the ledger",
			"holdfast resume $Q", "holdfast park $Q", "!fail-1")
	})
}

// sibling is another queue in the same namespace.
func (s *site) sibling(name string) *site {
	other := *s
	other.topic, other.group = s.createTopic(s.name+"-"+name), s.name+"-"+name
	other.queue = other.topic + "/" + other.group
	other.commit(other.group, 0)
	return &other
}

// watchQueues starts serve, and returns its address, and a function that returns the alarms about a queue.
func (s *site) watchQueues(all ...*site) (address string, alarms func(*site) string) {
	var mu sync.Mutex
	var texts, names []string
	webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var alarm struct{ Kind, Text string }
		if json.NewDecoder(r.Body).Decode(&alarm) == nil && alarm.Kind != "found" {
			mu.Lock()
			defer mu.Unlock()
			texts = append(texts, strings.Split(alarm.Text, "\n")...) // alarms that come together share a notification
		}
	}))
	s.Cleanup(webhook.Close)
	for _, one := range all {
		names = append(names, one.queue)
	}
	s.write("serve.yaml", fmt.Sprintf("webhook: {url: '%s'}\nbrokers: {default: {namespace: %s, queues: [%s]}}\n", webhook.URL, s.name, strings.Join(names, ", ")))
	address = testenv.FreeAddress(s)
	s.start("serve --config serve.yaml --log-level error --listen " + address)
	return "http://" + address, func(of *site) string {
		mu.Lock()
		defer mu.Unlock()
		return strings.Join(slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return !strings.Contains(text, of.queue) }), "\n")
	}
}

func TestServe_alarms_for_what_blocked_keys_do_and_not_for_their_lag(t *testing.T) {
	onEachKafka(t, func(quiet *site) {
		held, full, hung, expiring := quiet.sibling("held"), quiet.sibling("full"), quiet.sibling("hung"), quiet.sibling("expiring")
		for s, key := range map[*site]string{quiet: "fail", held: "hold", hung: "fail", expiring: "hold"} {
			s.produceKeys(2000, key, "good")
			s.consumeKeys(time.Hour)
			s.awaitCounts(1, 1999, 0)
		}
		full.fillLedger()
		address, alarms := quiet.watchQueues(quiet, held, full, hung, expiring)
		quiet.awaitPage(address+"/queue?broker=default&queue="+expiring.queue, "1,999 more wait behind a blocked key")
		quiet.awaitPage(address+"/metrics", `queue="`+quiet.queue+`",role="waiting"`)

		await := func(s *site, text string) {
			testenv.Eventually(s, 2*patience, "an alarm says: "+text, func() bool { return strings.Contains(alarms(s), text) })
			s.Log(alarms(s))
		}
		hung.produceKeys(1, "hang")
		await(full, "blocked keys have filled the ledger")
		await(expiring, "HELD")
		expiring.alter(expiring.topic, "retention.bytes", "1")
		await(held, "with 1,999 messages behind a blocked key")
		await(hung, "STUCK")
		await(expiring, "its key was blocked for so long") // although its queue has an open alarm
		if strings.Count(alarms(full), "filled the ledger") > strings.Count(alarms(full), "STUCK") {
			full.Error("the alarm repeats itself")
		}
		if text := alarms(quiet); text != "" || strings.Contains(alarms(held), "STUCK") || strings.Contains(alarms(hung), "ledger") {
			quiet.Errorf("false alarms among:\n%s\n%s\n%s", text, alarms(held), alarms(hung))
		}
	})
}
