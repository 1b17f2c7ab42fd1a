//go:build slow

package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store"
)

// chaosRows is how many rows the runs with killed relays publish. The full run
// has 50,000 (HOLDFAST_OUTBOX_ROWS).
func chaosRows(t *testing.T) int {
	t.Helper()
	text := os.Getenv("HOLDFAST_OUTBOX_ROWS")
	if text == "" {
		return 6000
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("HOLDFAST_OUTBOX_ROWS is %q", text)
	}
	return n
}

const (
	chaosKeys = 1000

	// chaosLease is the shortest allowed: a relay here lives for three seconds, and needs one lease to notice
	// that another is dead.
	chaosLease = time.Second
)

// TestRelaysAndServersKilled: three relays of which one is killed each second, and a
// broker and a database that are both restarted twice.
func TestRelaysAndServersKilled(t *testing.T) {
	for _, database := range append(testenv.MySQLNames(), "postgres") {
		t.Run(database, func(t *testing.T) { checkChaos(t, database) })
	}
}

func checkChaos(t *testing.T, database string) {
	t.Run("republish", func(t *testing.T) {
		c := newChaos(t, database, false)
		c.run()
		c.want(map[string]int{"orders published": c.rows})
		got := c.received()
		got.wantAll(t, c.rows)
		got.wantOrder(t)
		got.wantMarked(t)
		t.Logf("%d rows arrived as %d messages; relays were killed %d times", c.rows, got.total, c.kills)
	})
	t.Run("leave for a human", func(t *testing.T) {
		c := newChaos(t, database, true)
		c.run()
		rows := c.place.counts(t)
		published, left := rows["orders published"], rows["orders failed unknown"]
		if published+left != c.rows {
			t.Errorf("rows are %v, which is not %d", rows, c.rows)
		}
		got := c.received()
		got.wantOrder(t)
		if got.total != len(got.of) {
			t.Errorf("%d messages of %d rows: there are duplicates", got.total, len(got.of))
		}
		if len(got.of) < published {
			t.Errorf("%d rows are published, and %d arrived", published, len(got.of))
		}
		t.Logf("%d rows published, %d left for a human, %d arrived; relays were killed %d times", published, left, len(got.of), c.kills)
	})
}

type chaos struct {
	*testing.T
	rmq testenv.RabbitMQ
	url string

	crashDatabase func() // and start it again

	place testOutbox
	job   workerConfig
	leave bool // what is unknown, for a human
	rows  int
	kills int
}

func newChaos(t *testing.T, database string, leave bool) *chaos {
	rmq := testenv.Need(t, "rabbitmq4")
	c := &chaos{T: t, rmq: rmq, url: rmq.VHost(t), leave: leave, rows: chaosRows(t)}
	c.place, c.crashDatabase = onBreakableServer(t, database)
	c.job = c.place.job
	c.job.AMQP, c.job.Lease = c.url, chaosLease
	c.job.Overtake = leave // or the rest of its key would wait for that human
	declareExchange(t, c.url, "orders", "all", "#")
	return c
}

func onBreakableServer(t *testing.T, database string) (p testOutbox, crash func()) {
	if database == "postgres" {
		server := testenv.NeedPostgres(t)
		return onPostgres(t), func() {
			server.Kill(t)
			server.Start(t)
		}
	}
	server := testenv.StartMySQLNode(t, database)
	return onMySQL(t, server.MySQL), func() {
		server.Kill(t)
		server.Start(t)
	}
}

// run writes all rows while relays are killed and the broker restarts, and
// returns when nothing waits any more.
func (c *chaos) run() {
	written := make(chan struct{})
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() { c.write(w, 4) })
	}
	go func() { writers.Wait(); close(written) }()
	stop := make(chan struct{})
	var killer sync.WaitGroup
	killer.Go(func() { c.kill(stop) })
	for range 2 {
		c.until("a quarter more is done", c.done()+c.rows/4)
		c.rmq.Restart(c.T)
		c.until("some more is done", c.done()+c.rows/20)
		c.crashDatabase()
	}
	<-written
	c.until("three quarters are done", c.rows*3/4)
	close(stop)
	killer.Wait()
	testenv.Eventually(c, 10*time.Minute, "nothing waits to be published", func() bool { return c.remaining() == 0 })
}

// write adds the rows of every keys'th key from first on, in transactions of a
// few. A commit without an answer is tried again with the same ids.
func (c *chaos) write(first, keys int) {
	next := map[int]int{}
	for n := first; n < c.rows; {
		var some []outbox.Message
		for range 1 + rand.IntN(20) {
			if n >= c.rows {
				break
			}
			key := n % chaosKeys
			some = append(some, outbox.Message{
				ID: store.NewID(), Destination: "orders", Key: fmt.Sprintf("k.%d", key), OrderingKey: fmt.Sprint(key),
				Payload: fmt.Append(nil, next[key]), Leave: c.leave,
			})
			next[key]++
			n += keys
		}
		if err := c.addWithRetry(some); err != nil {
			c.Error(err)
			return
		}
	}
}

func (c *chaos) addWithRetry(messages []outbox.Message) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	for {
		err := c.place.inTx(ctx, func(tx store.OutboxTx) error { return outbox.Add(ctx, tx, messages...) })
		if err == nil || errors.Is(err, store.ErrDuplicate) {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// kill keeps three relays running and kills one of them each second.
func (c *chaos) kill(stop <-chan struct{}) {
	relays := make([]*exec.Cmd, 3)
	for i := range relays {
		relays[i] = startWorker(c.T, c.job)
	}
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for {
		select {
		case <-stop:
			return
		case <-ticks.C:
			i := c.kills % len(relays)
			killWorker(relays[i])
			relays[i] = startWorker(c.T, c.job)
			c.kills++
		}
	}
}

// done is how many rows are published, or failed since nobody can say whether
// they were.
func (c *chaos) done() int {
	n := c.place.counts(c)
	return n["orders published"] + n["orders failed unknown"]
}

// remaining counts the rows that relays have not finished.
func (c *chaos) remaining() int { return c.rows - c.done() }

func (c *chaos) until(what string, n int) {
	c.Helper()
	testenv.Eventually(c, 10*time.Minute, what, func() bool { return c.done() >= min(n, c.rows*3/4) })
}

func (c *chaos) want(want map[string]int) {
	c.Helper()
	if got := c.place.counts(c); fmt.Sprint(got) != fmt.Sprint(want) {
		c.Errorf("rows are %v, want %v", got, want)
	}
}

// received empties the queue.
func (c *chaos) received() *arrivals {
	c.Helper()
	return drain(c.T, c.url, "all")
}

func (a *arrivals) wantAll(t *testing.T, n int) {
	t.Helper()
	if len(a.of) != n {
		t.Errorf("%d rows arrived, want %d", len(a.of), n)
	}
}

// wantMarked: of the messages of one row at most one has no mark, so that no
// duplicate is unmarked.
func (a *arrivals) wantMarked(t *testing.T) {
	t.Helper()
	for id, all := range a.of {
		unmarked := 0
		for _, one := range all {
			if !one.marked {
				unmarked++
			}
		}
		if unmarked > 1 {
			t.Errorf("row %s arrived %d times, %d times without a mark", id, len(all), unmarked)
		}
	}
}
