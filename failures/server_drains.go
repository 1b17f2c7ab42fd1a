package failures

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/driver/drainbudget"
)

// drainSet runs a drain for each queue that a server should empty now.
type drainSet struct {
	store   *Store
	brokers map[string]*Broker
	tasks   *periodicTasks
	turns   *ingestTurns
	changed chan struct{}

	mu     sync.Mutex
	found  map[string][]string // by broker
	drains map[drainKey]*queueDrainer
}

type drainKey struct{ broker, queue string }

// SetFoundQueues has the server empty these queues of a broker, beside its [Broker].Queues. It stops the drains of
// queues that only an earlier call named. It may be called at any time, and does not wait.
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

// register adds the wanted queues to the store. It starts no drain.
func (ds *drainSet) register(ctx context.Context) error {
	known := ds.current()
	for _, key := range ds.wanted() {
		if known[key] != nil {
			continue
		}
		in, err := ds.store.Intake(ctx, key.broker, key.queue)
		if err != nil {
			return err
		}
		in.logger = ds.tasks.Logger
		in.db.Tables = ds.turns
		known[key] = &queueDrainer{Intake: in, broker: ds.brokers[key.broker], tasks: ds.tasks, turns: ds.turns}
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.drains = known
	return nil
}

// run starts and stops drains until ctx ends, and then waits for them.
func (ds *drainSet) run(ctx context.Context) {
	ctx = drainbudget.With(ctx, drainbudget.New(drainBudgetBytes))
	stops := map[drainKey]func(){}
	for ctx.Err() == nil {
		wanted := ds.wanted()
		for key, d := range ds.current() {
			switch keep := slices.Contains(wanted, key); {
			case keep && stops[key] == nil:
				stops[key] = ds.start(ctx, d)
			case !keep:
				if stop := stops[key]; stop != nil {
					stop()
				}
				delete(stops, key)
				ds.forget(key, d)
			}
		}
		select {
		case <-ds.changed:
			_ = ds.tasks.RetryUntilDone(ctx, task{name: "adding queues"}, func() error { return ds.register(ctx) }) // it fails only when ctx ends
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
