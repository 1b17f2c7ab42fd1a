package awssqs

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	fifoSuffix = ".fifo"

	// maxName is the longest name that SQS accepts, ".fifo" included.
	maxName = 80
)

// names builds the names of the driver's queues; nothing else does. Each consumed queue has two companions: a parked
// queue, for failed messages that wait for a person, and a hold queue, for messages that return later.
type names struct {
	namespace, parked, hold string // a prefix, which may be empty, and the two suffixes
}

func (n names) parkedOf(queue string) string { return n.companion(queue, n.parked) }

func (n names) holdOf(queue string) string { return n.companion(queue, n.hold) }

// receiptQueue names the queue on which consumers report the outcomes of replays to a failure store.
func (n names) receiptQueue(name string) string {
	return cmp.Or(n.namespace, "holdfast") + "-box-" + name
}

// companion names a companion of queue. It keeps the account if queue is a URL or an ARN, and keeps a ".fifo" suffix.
func (n names) companion(queue, suffix string) string {
	name, fifo := strings.CutSuffix(nameOf(queue), fifoSuffix)
	if n.namespace != "" {
		name = n.namespace + "-" + name
	}
	name += suffix
	if fifo {
		name += fifoSuffix
	}
	return sibling(queue, name)
}

// isHoldQueue reports whether queue has the name of a hold queue.
func (n names) isHoldQueue(queue string) bool { return n.isCompanion(queue, n.hold) }

// isParkedOrHold reports whether queue has the name of a parked queue or a hold queue.
func (n names) isParkedOrHold(queue string) bool {
	return n.isHoldQueue(queue) || n.isCompanion(queue, n.parked)
}

func (n names) isCompanion(queue, suffix string) bool {
	name, _ := strings.CutSuffix(nameOf(queue), fifoSuffix)
	return strings.HasSuffix(name, suffix) && (n.namespace == "" || strings.HasPrefix(name, n.namespace+"-"))
}

// isURL reports whether queue is a URL and not a name.
func isURL(queue string) bool { return strings.Contains(queue, "://") }

// nameOf is the queue's own name: for a URL or an ARN, its last segment, and for shop/orders, shop-orders.
func nameOf(queue string) string {
	if hasSlash(queue) {
		return strings.Replace(queue, "/", "-", 1)
	}
	return lastSegment(queue)
}

func lastSegment(s string) string { return s[strings.LastIndexAny(s, "/:")+1:] }

// hasSlash reports whether queue is a name such as shop/orders, and no URL or ARN.
func hasSlash(queue string) bool {
	return strings.Contains(queue, "/") && !strings.Contains(queue, ":")
}

// prefixOf is what precedes the name in a URL or an ARN.
func prefixOf(queue string) string {
	if hasSlash(queue) {
		return ""
	}
	return strings.TrimSuffix(queue, nameOf(queue))
}

func isFIFO(queue string) bool { return strings.HasSuffix(queue, fifoSuffix) }

// checkQueue refuses a name that is invalid, or too long to derive the names of its companion queues. An invalid name
// is reported as a missing queue.
func (n names) checkQueue(queue string) error {
	name, _ := strings.CutSuffix(nameOf(queue), fifoSuffix)
	switch longest := max(len(nameOf(n.parkedOf(queue))), len(nameOf(n.holdOf(queue)))); {
	case name == "" || !validName(name):
		return fmt.Errorf("%w: awssqs: Subscription.Queue must be the name, the URL or the ARN of an SQS queue, and none is named %.200q", broker.ErrMissing, queue)
	case longest > maxName:
		return fmt.Errorf("%w: awssqs: the names of the queues beside %q would have %d characters, and SQS takes %d; shorten Config.ParkedSuffix, Config.HoldSuffix or Config.Namespace",
			broker.ErrConfig, name, longest, maxName)
	}
	return nil
}

func validName(name string) bool {
	for _, r := range name {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '-', r == '_':
		default:
			return false
		}
	}
	return true
}
