package failures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// Driver is what a server needs of a broker. If it is also a [broker.Collector], plans get receipts.
type Driver interface {
	broker.Drainer
	Depth(ctx context.Context, queue string) (broker.Depth, error)
}

// Broker is a broker that a server works with.
type Broker struct {
	// Name is stored with each message, and decides where a replay goes. All servers of a
	// store must use the same name for a broker, and it must never change.
	Name   string
	Driver Driver

	// Queues are the parked and dead-letter queues whose messages the server takes.
	Queues []string

	// Drain is called instead of the driver's Drain, so that it can refuse a queue or a batch. It may be nil.
	Drain func(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error

	// Inboxes show which copies were processed where receipts are missing.
	Inboxes []Inbox

	// Limits lists the broker's rules that may drop or refuse messages in a queue. It may be nil.
	Limits func(ctx context.Context, queue string) []string
}

// Inbox is where the consumer of a queue records the message ids that it has handled.
type Inbox struct {
	Queue    string
	Consumer string
	Records  interface {
		Handled(ctx context.Context, consumer, id string) (store.Handled, error)
	}
}

// ServerConfig says what a server does.
type ServerConfig struct {
	Brokers []Broker

	// Policy replaces that of the store when the server starts. With nil, that one stays.
	Policy *Policy

	// Lease is how long a server may be silent before another one continues its plans. It is
	// at least a second. 0 means 15 seconds.
	Lease time.Duration

	// Logger is told when something begins to fail and when it works again, and of dropped secrets. nil means [slog.Default].
	Logger *slog.Logger
}

// Server does the work of a store. Several may serve one store.
type Server struct {
	store   *Store
	policy  *Policy
	brokers map[string]*Broker
	foreman *foreman
	chores  *chores

	reported atomic.Pointer[time.Time] // when its last report has ended
}

// NewServer checks a configuration, and returns [ErrInvalid] if it can never work.
func NewServer(s *Store, c ServerConfig) (*Server, error) {
	if c.Lease = cmp.Or(c.Lease, goneAfter); c.Lease < time.Second {
		return nil, errorf(ErrInvalid, "the lease must be at least a second, not %v", c.Lease)
	}
	brokers := map[string]*Broker{}
	for _, b := range c.Brokers {
		if b.Name == "" || b.Driver == nil || brokers[b.Name] != nil {
			return nil, errorf(ErrInvalid, "each broker needs a driver and a name of its own: check %q", b.Name)
		}
		brokers[b.Name] = &b
	}
	if err := c.Policy.checkSensitiveKeys(c.Brokers); err != nil {
		return nil, err
	}
	host, _ := os.Hostname() // the name is unique without it
	return &Server{
		store: s, policy: c.Policy, brokers: brokers,
		foreman: &foreman{db: s.db, brokers: brokers, lease: c.Lease, name: clean(host, maxName/2) + "/" + secret()[:6]},
		chores:  &chores{logger: cmp.Or(c.Logger, slog.Default()), failing: map[string]error{opening: errStarting}},
	}, nil
}

const opening = "opening the failure store"

var errStarting = errors.New("not done yet")

// Name returns the name under which plans and the audit log show this server.
func (s *Server) Name() string { return s.foreman.name }

// Trouble returns what fails now, or nil. The server keeps trying.
func (s *Server) Trouble() error {
	err := s.chores.trouble()
	if at := s.reported.Load(); err == nil && at != nil && time.Since(*at) > goneAfter { // a database that hangs gives no error for long
		return fmt.Errorf("%w: nothing could be written for %v", store.ErrUnreachable, time.Since(*at).Round(time.Second))
	}
	return err
}

// Run creates or migrates the store, and works until ctx ends. It waits for a database or a
// broker that is down. It only returns an error if it can never open the store.
func (s *Server) Run(ctx context.Context) error {
	drains, box, err := s.open(ctx)
	if err != nil || ctx.Err() != nil {
		return err
	}
	var running, boxes sync.WaitGroup
	every := func(pause time.Duration, name string, do func(context.Context) error) {
		running.Go(func() { s.chores.repeat(ctx, name, pause, do) })
	}
	for _, d := range drains {
		every(0, d.name(), d.run)
	}
	for _, b := range s.brokers {
		w := &witness{Broker: b, store: s.store, chores: s.chores, box: box}
		every(tick, "looking at the queues of "+b.Name, w.look)
		if len(b.Inboxes) > 0 {
			every(time.Second, "reading the inboxes of "+b.Name, w.inboxReader(w.urgent()...))
			// This finds late copies and those in another queue. It is slower, because some stay without news for weeks.
			every(longestPause, "searching the inboxes of "+b.Name, w.inboxReader(justSent, "state:no_news"))
		}
		if _, can := b.Driver.(broker.Collector); can {
			boxes.Add(1)
			w.tried = sync.OnceFunc(boxes.Done)
			every(0, w.collecting(), w.collect)
		}
	}
	every(tick/2, "grouping messages", s.store.CatchUp)
	every(time.Minute, "expiring plans and news", s.store.Expire)
	every(time.Hour, "removing old messages", s.store.Prune)
	every(reportEvery, "reporting to the store", func(ctx context.Context) error {
		defer func() { s.reported.Store(new(time.Now())) }()
		return s.report(ctx, drains, true)
	})
	boxes.Wait() // a receipt without a box is lost
	every(tick, "looking for plans", func(ctx context.Context) error { return s.foreman.startAll(ctx, s.chores, &running) })
	running.Wait()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = s.report(last, drains, false) // otherwise the others notice it a little later
	return nil
}

func (s *Server) open(ctx context.Context) (drains []*drain, box string, err error) {
	for pause := tick; ; pause = min(2*pause, longestPause) {
		drains, box, err = s.prepare(ctx)
		if ctx.Err() != nil {
			return nil, "", nil
		}
		s.chores.note(opening, err)
		if !errors.Is(err, store.ErrUnreachable) && !errors.Is(err, store.ErrBusy) && !errors.Is(err, store.ErrFull) {
			return drains, box, err
		}
		sleep(ctx, pause)
	}
}

func (s *Server) prepare(ctx context.Context) (drains []*drain, box string, err error) {
	if err := s.store.db.Verify(ctx); err != nil { // the backup that replaces a damaged file lacks all that we take now
		return nil, "", err
	}
	if err := s.store.Migrate(ctx); err != nil {
		return nil, "", err
	}
	if s.policy != nil {
		if err := s.applyPolicy(ctx); err != nil {
			return nil, "", err
		}
	}
	for _, b := range s.brokers {
		for _, queue := range b.Queues {
			in, err := s.store.Intake(ctx, b.Name, queue)
			if err != nil {
				return nil, "", err
			}
			in.logger = s.chores.logger
			drains = append(drains, &drain{Intake: in, broker: b, chores: s.chores})
		}
	}
	err = s.store.db.write(ctx, opening, func(t *tx) error {
		box = boxOf(t)
		return nil
	})
	return drains, box, err
}

// Box returns the name under which brokers keep the receipts for this store: see [broker.Collector].
// You need it to remove a store's traces from a broker.
func (s *Store) Box(ctx context.Context) (name string, err error) {
	err = s.db.write(ctx, "naming the box", func(t *tx) error {
		name = boxOf(t)
		return nil
	})
	return name, err
}

func boxOf(t *tx) string {
	t.Exec(`INSERT INTO {settings} (name, value) VALUES ('box', $1) ON CONFLICT DO NOTHING`, secret())
	return single[string](t, `SELECT value FROM {settings} WHERE name = 'box'`)
}

// report says that this server is at work. When it leaves, its last report counts only until
// any other server has reported again.
func (s *Server) report(ctx context.Context, drains []*drain, staying bool) error {
	return s.store.db.write(ctx, "reporting", func(t *tx) error {
		at := t.now
		if !staying {
			at = at.Add(reportEvery + time.Second - goneAfter)
		}
		t.set(servedAt, microsOf(at))
		byTrouble := map[string][]int64{}
		for _, d := range drains {
			trouble := s.chores.text(d.name())
			byTrouble[trouble] = append(byTrouble[trouble], d.place)
		}
		for trouble, ids := range byTrouble {
			// While another server takes the messages, this one's trouble is not that of the place.
			t.Exec(`UPDATE {places} SET seen_at = $1, trouble = $2, seen_by = $4 WHERE id = ANY($3) AND ($2 = '' OR trouble <> '' OR seen_by = $4 OR seen_at < $5)`,
				microsOf(at), clean(trouble, maxNote), ids, s.Name(), microsOf(t.now.Add(-3*reportEvery)))
		}
		return nil
	})
}

// Carry carries out one plan that was started, for a caller that does not [Server.Run]. It returns
// when the plan is no longer active, even if another server does the work. It collects no news,
// so it is not for replays.
func (s *Server) Carry(ctx context.Context, id int64) error {
	for {
		c, err := s.foreman.claim(ctx, id)
		if c != nil {
			if err = c.run(ctx); err == nil && !errors.Is(c.trouble, errUnsent) {
				err = c.trouble
			}
		}
		if err != nil {
			return err
		}
		if p, err := s.store.Plans.Get(ctx, id); err != nil || !p.Stage.Active() {
			return err
		}
		sleep(ctx, tick)
	}
}
