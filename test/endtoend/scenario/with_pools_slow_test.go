//go:build slow

package scenario

// These programs use the database through their own pools, as the manual's first examples do.

import (
	"sync"
	"testing"
	"time"
)

func TestLongWithPools(t *testing.T) {
	t.Parallel()
	var running sync.WaitGroup // they mostly wait, and t.Parallel would run only one for each core
	defer running.Wait()
	for _, incident := range []struct {
		name    string
		inject  fault
		brokers []string
	}{
		{"hanging-database", hangingDatabase, []string{"rabbitmq", "kafka"}},
		// Each of the few accounts gets a bad event, so with Kafka's order of keys, all good ones would rightly wait.
		{"bad-events-and-full-disk", badEventsAndFullDisk, []string{"rabbitmq", "kafka,queue=unordered"}},
	} {
		for _, language := range []string{"python", "node"} {
			for _, broker := range incident.brokers {
				running.Go(func() {
					t.Run(incident.name+"/"+language+"/"+broker, func(t *testing.T) { playWithPool(t, language, broker, incident.inject) })
				})
			}
		}
	}
}

func playWithPool(t *testing.T, language, broker string, incident fault) {
	libraries := librariesOf(t, "packages", language)
	r := newRun(t, "inbox=sql,runtime="+language+"-pool,broker="+broker)
	r.config.Libraries = libraries
	r.policy.Ladder = nil
	r.begin()
	r.awaitOutcomes()
	incident(r)
}

func (r *run) countOpenEvents() int {
	return r.db.number("SELECT count(*) FROM sent LEFT JOIN effects USING (account, n) WHERE position IS NULL AND NOT flawed")
}

// hangingDatabase is replaced after five minutes. Its old connections stay silent.
func hangingDatabase(r *run) {
	r.databaseProxy.Freeze(true)
	r.sendSteadily(2*time.Second, 5*time.Minute)
	r.databaseProxy.SilenceOpenConnections()
	r.databaseProxy.Freeze(false)
	recovered := time.Now()
	r.await("all events are applied", func() bool { return r.countOpenEvents() == 0 })
	restarts := r.log.count("", restartLine)
	r.t.Logf("all were done %d s after the recovery, with %d restarts", r.secondsToEffect("max", recovered), restarts)
	if restarts > 2 {
		r.t.Error("want at most one restart in five minutes")
	}
}

// badEventsAndFullDisk both leave the health check passing.
func badEventsAndFullDisk(r *run) {
	const bad = 300
	first := r.sentEvents
	r.flaw.picks = func(position int) bool { return position >= first && position < first+bad }
	r.sendEvents(bad)
	r.sendSteadily(2*time.Second, time.Minute)
	r.db.exec(`CREATE FUNCTION full_disk() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE disk_full; END$$;
		CREATE TRIGGER full_disk BEFORE INSERT ON effects EXECUTE FUNCTION full_disk()`)
	r.sendSteadily(2*time.Second, 10*time.Minute)
	r.db.exec("DROP TRIGGER full_disk ON effects")
	r.await("all good events are applied, but for the samples", func() bool { return r.countOpenEvents() <= samplesPerProcess })
	if restarts := r.log.count("", restartLine); restarts > 0 {
		r.t.Errorf("the program has ended %d times", restarts)
	}
}
