package holdfast

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// strictFor is how long a consumer spends on turns, and on messages that it runs strictly alone since two more crashes
	// would park them.
	strictFor = 30 * time.Second

	// wayWait is how long other consumers get to give back the suspects that they have in hand.
	wayWait = 250 * time.Millisecond
)

// turn is a lock that the consumers of one process share. A consumer holds it while it runs a message that two more
// crashes would park. Without it, suspects in the hands of other consumers would be charged for that message's crash
// after every restart.
type turn struct {
	taken     chan struct{} // has room for one
	consumers int
	returns   map[string]*returns // by queue
}

func newTurn() *turn { return &turn{taken: make(chan struct{}, 1), returns: map[string]*returns{}} }

// turns holds this process's turns, one per broker.
var turns = struct {
	sync.Mutex
	of map[broker.Broker]*turn
}{of: map[broker.Broker]*turn{}}

// joinTurn registers a consumer of queue. The consumer calls leave when it stops.
func joinTurn(b broker.Broker, queue string) (t *turn, r *returns, leave func()) {
	if !reflect.ValueOf(b).Comparable() {
		return newTurn(), &returns{}, func() {}
	}
	turns.Lock()
	defer turns.Unlock()
	if t = turns.of[b]; t == nil {
		t = newTurn()
		turns.of[b] = t
	}
	if t.returns[queue] == nil {
		t.returns[queue] = &returns{}
	}
	t.consumers++
	return t, t.returns[queue], func() {
		turns.Lock()
		defer turns.Unlock()
		if t.consumers--; t.consumers == 0 {
			delete(turns.of, b)
		}
	}
}

// shared reports whether there are other consumers.
func (t *turn) shared() bool {
	turns.Lock()
	defer turns.Unlock()
	return t.consumers > 1
}

// takeTurn is called before the suspect at the head of the hand runs, and returns a function to call afterwards. While
// another consumer has the turn, it gives back all suspects, waits, and returns nil: they come again.
func (d *dispatcher) takeTurn(ctx context.Context) (leave func(), err error) {
	if !d.suspicion.lastChance(d.hand[0]) {
		return func() {}, nil
	}
	select {
	case d.consumer.turn.taken <- struct{}{}:
		if d.consumer.turn.shared() {
			sleep(ctx, wayWait)
		}
		return func() { <-d.consumer.turn.taken }, nil
	default:
	}
	if !d.stint.canPutBack() {
		return func() {}, nil
	}
	if err := d.takeInHand(ctx); err != nil {
		return nil, err
	}
	d.hand.putBack(0, d.suspicion.suspects)
	if err := d.awaitTurn(ctx); err != nil {
		return nil, err
	}
	return nil, d.flow(ctx, paceCareful)
}

// awaitTurn waits until nobody has the turn, but no longer than a suspect may take.
func (d *dispatcher) awaitTurn(ctx context.Context) error {
	late := time.NewTimer(2*aloneFor + wayWait)
	defer late.Stop()
	select {
	case d.consumer.turn.taken <- struct{}{}:
		<-d.consumer.turn.taken
		return nil
	case <-late.C:
		return nil
	case <-d.stint.session.Done():
		return d.stint.session.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}
