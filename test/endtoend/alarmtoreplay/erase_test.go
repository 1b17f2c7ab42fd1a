//go:build servers

package alarmtoreplay

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestEraseOnJetStream(t *testing.T) {
	t.Parallel()
	eraseFromEveryPlace(newCell(t, newJetStreamQueue(t)))
}

func TestEraseOnRabbitMQ(t *testing.T) {
	t.Parallel()
	eraseFromEveryPlace(newCell(t, newRabbitMQQueue(t, testenv.Need(t, "rabbitmq4"))))
}

func TestEraseOnKafka(t *testing.T) {
	t.Parallel()
	eraseFromEveryPlace(newCell(t, newKafkaQueue(t, testenv.NeedKafka(t, "kafka4"))))
}

// On Kafka the message that waits ahead of its key can be read, but only its consumer can remove it.
func TestEraseOnKafkaOfARecordThatWaitsInPlace(t *testing.T) {
	t.Parallel()
	c := newCell(t, newKafkaQueue(t, testenv.NeedKafka(t, "kafka4")))
	c.stageHeldInPlace()
	topic, _, _ := strings.Cut(c.Source, "/")
	c.follow(c.awaitErasure("1 held message in [^ ]*" + topic + ".* has the value"))
	c.poll("the parked record is erased", func() (string, bool) {
		out, _ := c.erase("1", "--yes")
		return out, strings.Contains(out, "Erased 1 message")
	})
	c.poll("nothing is left", func() (string, bool) {
		out, _ := c.erase("1")
		return out, !isLeft(out, topic)
	})
}

func TestEraseOnJetStreamCannotCheckWhatWaitsInPlace(t *testing.T) {
	t.Parallel()
	c := newCell(t, newJetStreamQueue(t))
	c.stageHeldInPlace()
	c.awaitErasure("could not be checked: they wait with a consumer that keeps an order")
}

func TestEraseOnRabbitMQFindsARetry(t *testing.T) {
	t.Parallel()
	c := newCell(t, newRabbitMQQueue(t, testenv.Need(t, "rabbitmq4")))
	c.hasStore = true
	c.startService(func(conf *holdfast.ConsumerConfig) {
		conf.Policy.Ladder = []time.Duration{23 * time.Minute} // no default has a delay queue of this name
	})
	c.send(c.Publish, held, 2)
	c.startServe()
	c.awaitErasure("1 retrying message .* has the value")
}

func TestEraseOnRabbitMQChecksAQueueThatServeDoesNotKnow(t *testing.T) {
	t.Parallel()
	eraseBesideNewQueue(newCell(t, newRabbitMQQueue(t, testenv.Need(t, "rabbitmq4"))), "mail")
}

func TestEraseOnJetStreamChecksAQueueThatServeDoesNotKnow(t *testing.T) {
	t.Parallel()
	eraseBesideNewQueue(newCell(t, newJetStreamQueue(t)), "mail/send")
}

// eraseBesideNewQueue holds the value in a queue that serve was not given, and that is younger than its last scan.
func eraseBesideNewQueue(c *cell, queue string) {
	c.hasStore = true
	c.startService()
	c.startServe()
	c.poll("the erasure is complete", func() (string, bool) {
		out, code := c.erase("1", "--yes")
		return out, code == 0
	})
	c.stageNeighbour(queue)
	if out, code := c.erase("1", "--yes"); code == 0 || !isLeft(out, queue+".hold") {
		c.Errorf("the erasure has ended with %d:\n%s", code, out)
	}
}

func (c *cell) stageHeldInPlace() {
	c.hasStore = true
	c.startService(func(conf *holdfast.ConsumerConfig) {
		conf.OrderBy = func(m *holdfast.Message) string { return string(m.Body) }
		conf.Concurrency = 4
	})
	c.send(c.Publish, held, 2)
	c.awaitFates()
	c.startServe()
}

// erase previews or erases the orders with a number.
func (c *cell) erase(number string, flags ...string) (out string, code int) {
	cmd := c.command(c.Context(), append([]string{"erase", "--field=body.number", "--accept-missing-field"}, flags...)...)
	cmd.Stdin = strings.NewReader(number)
	printed, _ := cmd.CombinedOutput() // the caller gets the exit code
	return string(printed), cmd.ProcessState.ExitCode()
}

// awaitErasure previews the erasure of the number 1, until its output matches.
func (c *cell) awaitErasure(pattern string) string {
	return c.poll("the preview says "+pattern, func() (string, bool) {
		out, _ := c.erase("1")
		return out, regexp.MustCompile(pattern).MatchString(out)
	})
}

// isLeft asks about one queue, because a broker may have neighbours.
func isLeft(out, queue string) bool {
	return regexp.MustCompile(`Not erased: .*` + regexp.QuoteMeta(queue)).MatchString(out)
}

var suggestedStep = regexp.MustCompile(`(?m)^ +holdfast ((?:discard|park) .*)$`)

// follow runs the printed commands that are about this cell's queues.
func (c *cell) follow(out string) {
	topic, _, _ := strings.Cut(c.Source, "/")
	for _, step := range suggestedStep.FindAllStringSubmatch(out, -1) {
		if !c.HasNeighbours || strings.Contains(step[1], topic) {
			c.holdfast(append(strings.Fields(step[1]), "--yes")...)
		}
	}
}

// eraseFromEveryPlace erases the orders with the number 1: one is stored, one held, and one a dead letter that the
// store does not take. It follows the printed steps while the consumer runs.
func eraseFromEveryPlace(c *cell) {
	c.stageBug()
	c.hasStore = true
	must(c.T, os.WriteFile(filepath.Join(c.dir, "serve.yaml"), []byte(`brokers: {default: {queues: ["`+c.Source+`"]}}`), 0o600))
	serve := c.startServer("serve", "--config=serve.yaml")
	c.poll("serve has stored the parked orders, and knows the dead letters", func() (string, bool) {
		out, _ := c.erase("1")
		return out, strings.Contains(out, "This erases 1 message") && isLeft(out, c.DeadLetters) && !strings.Contains(out, "yet to store")
	})

	var out string
	c.poll("the stored order is erased", func() (string, bool) {
		out, _ = c.erase("1", "--yes")
		return out, !strings.Contains(out, "yet to index")
	})
	c.Log(out)
	if !strings.Contains(out, "INCOMPLETE: Erased 1 message") || !strings.Contains(out, "Not erased: 1 held message") {
		c.Fatal("the erasure does not count the held order")
	}
	topic, _, _ := strings.Cut(c.Source, "/")
	c.follow(out)
	// For dead letters without ids, the step is to have the store take them. It must work on every broker.
	if out, _ = c.erase("1"); isLeft(out, c.DeadLetters) != strings.Contains(out, "Add "+c.DeadLetters+" to dead_letters") {
		c.Errorf("the dead letter is still there after its step:\n%s", out)
	}
	serve.stop()
	c.startServe()
	c.poll("the erasure is complete", func() (string, bool) {
		out, code := c.erase("1", "--yes")
		return out, code == 0 || c.HasNeighbours && strings.Contains(out, "Erased") && !isLeft(out, topic)
	})
	if out, _ := c.erase("7"); !strings.Contains(out, "1 held message") {
		c.Errorf("the order of another customer is no longer held:\n%s", out)
	}
}
