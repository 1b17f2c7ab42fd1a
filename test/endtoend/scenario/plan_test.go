//go:build servers

package scenario

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
)

const (
	retryDelay  = 100 * time.Millisecond
	concurrency = 2
	batchSize   = 12 // more than there are accounts, so a batch without an order has some twice
	batchWait   = 30 * time.Millisecond
)

// plan is the meaning of a combination. The test and each of its processes build it from the combination's name.
type plan struct {
	steered bool // its replicas report to a serve

	combination

	broker        brokerKind
	existingQueue string // its type on RabbitMQ; empty if Holdfast declares the queue
	limitsHold    bool   // a policy deletes each message that goes back into the hold queue
	moreTopics    int    // on Kafka, beside the first
	urlQuery      string // on RabbitMQ and Kafka
	source        func(*run) (send func([]event))
	replicas      int
	faults        []fault
	slow          bool // a minute without progress is normal

	runtime      func(*service, context.Context) error
	batch        func(*service, context.Context, []*delivery) error // nil without batches
	ordered      bool
	strict       bool
	key          orderKey
	inbox        inboxUse
	outageAnswer string // a worker's verdict; empty with classify
	classify     bool
	healthCheck  bool
	sharedRow    func(event) int // the balance that an event changes; nil if none
	flaw         flaw
	brake        brake.Config
	policy       holdfast.Policy
}

func newPlan(name string) (*plan, error) {
	c, err := scenarios.parse(name)
	if err != nil {
		return nil, err
	}
	p := &plan{combination: c, policy: holdfast.Policy{Ladder: []time.Duration{retryDelay, retryDelay, retryDelay, retryDelay}}}
	for _, d := range scenarios.dimensions {
		if v, _ := scenarios.find(d.name, c[d.name]); v.set != nil { // parse has found it
			v.set(p)
		}
	}
	for _, h := range holds {
		if c.is(h.when) {
			p.policy.Hold = h.hold
			p.policy.Laps = h.laps
			break
		}
	}
	return p, nil
}

// onDefaults reports whether the service leaves the schedule and the brake to Holdfast.
func (p *plan) onDefaults() bool { return p.policy.Ladder == nil }

// orderKey is the same key for Go and for the sidecar. The zero value names none.
type orderKey struct {
	of   func(*holdfast.Message) string
	flag string
}

func (k orderKey) set(p *plan) {
	if p.ordered || p.strict {
		p.key = k
	}
}

// inboxUse is what stands between a message and its effect.
type inboxUse struct {
	guard guard // may be nil
	once  bool

	ownsTransaction bool // as inbox.Handle does
}

// guards returns the outermost first.
func (u inboxUse) guards() (all []guard) {
	if u.guard != nil {
		all = append(all, u.guard)
	}
	if u.once {
		all = append(all, once)
	}
	return all
}
