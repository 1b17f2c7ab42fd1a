package failures

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/driver/drainbudget"
)

// A server runs a drain ([queueDrainer]) for each failure queue that it empties. This file has the set of drains, the
// loop of one, and how they take turns.

// drainSet runs a [queueDrainer] for each queue that a server should empty into the store: those of its configuration,
// and those that [Server.SetFoundQueues] has named.
type drainSet struct {
	store   *Store
	brokers map[string]*Broker
	tasks   *periodicTasks
	turns   *ingestTurns
	changed chan struct{} // wakes run when found has changed

	mu     sync.Mutex
	found  map[string][]string        // the queues of SetFoundQueues, by broker
	drains map[drainKey]*queueDrainer // the registered ones, running or not
}

type drainKey struct{ broker, queue string }

// SetFoundQueues has the server empty these queues of a broker, in addition to its [Broker].Queues. It stops the drains
// of queues that only an earlier call named. It may be called at any time, and does not wait.
func (s *Server) SetFoundQueues(brokerName string, queues []string) {
	ds := s.drains
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.found[brokerName] = slices.Clone(queues)
	select {
	case ds.changed <- struct{}{}:
	default:
	}
}

func (ds *drainSet) wanted() (keys []drainKey) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for name, b := range ds.brokers {
		for _, queue := range slices.Concat(b.Queues, ds.found[name]) {
			keys = append(keys, drainKey{name, queue})
		}
	}
	return keys
}

func (ds *drainSet) current() map[drainKey]*queueDrainer {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return maps.Clone(ds.drains)
}

// register adds the wanted queues to the store, and makes a drainer for each new one. It starts none.
func (ds *drainSet) register(ctx context.Context) error {
	drainers := ds.current()
	for _, key := range ds.wanted() {
		if drainers[key] != nil {
			continue
		}
		intake, err := ds.store.Intake(ctx, key.broker, key.queue)
		if err != nil {
			return err
		}
		intake.logger = ds.tasks.Logger
		intake.db.Tables = ds.turns // so that its writes take turns with those of the other drains
		drainers[key] = &queueDrainer{Intake: intake, broker: ds.brokers[key.broker], tasks: ds.tasks, turns: ds.turns}
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.drains = drainers
	return nil
}

// run starts and stops drains until ctx ends, and then waits for them.
func (ds *drainSet) run(ctx context.Context) {
	ctx = drainbudget.With(ctx, drainbudget.New(drainBudgetBytes))
	stops := map[drainKey]func(){} // of the running drains
	for ctx.Err() == nil {
		wanted := ds.wanted()
		for key, d := range ds.current() {
			switch isWanted := slices.Contains(wanted, key); {
			case isWanted && stops[key] == nil:
				stops[key] = ds.start(ctx, d)
			case !isWanted:
				if stop := stops[key]; stop != nil {
					stop()
				}
				delete(stops, key)
				ds.forget(key, d)
			}
		}
		select {
		case <-ds.changed:
			// This fails only when ctx ends.
			_ = ds.tasks.RetryUntilDone(ctx, task{name: "adding queues"}, func() error { return ds.register(ctx) })
		case <-ctx.Done():
		}
	}
	for _, stop := range stops {
		stop()
	}
}

func (ds *drainSet) start(ctx context.Context, d *queueDrainer) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { ds.tasks.Repeat(ctx, d.task(), 0, d.run) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (ds *drainSet) forget(key drainKey, d *queueDrainer) {
	ds.tasks.Forget(d.task())
	ds.mu.Lock()
	defer ds.mu.Unlock()
	delete(ds.drains, key)
}
