package triage

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// refusal says why m must not be replayed; it is empty when it may.
func (o *ReplayOptions) refusal(m *broker.Stored, from provenance) string {
	if why := o.keyRefusal(m, from); why != "" {
		return why
	}
	switch {
	case m.CaptureErr != nil:
		return queues.Unreplayable.Refusef("its failure headers are invalid: export it, inspect it, and discard it")
	case m.Message.Headers[broker.HeaderPart] != nil:
		return queues.Unreplayable.Refusef("it is only a part of a large message, which can only be replayed from a queue that has all its parts")
	case !o.Malformed && m.Capture != nil && m.Capture.Reason == broker.ReasonMalformed:
		return queues.MalformedRefusal
	case o.claims(m, from):
		return ""
	case !from.known && (o.Route == RouteOrigin || !o.Force):
		return queues.UnknownQueue.Refusef("nothing says where it came from")
	case o.Route == RouteOrigin:
		return o.originRefusal(m, from)
	case o.Route == RouteQueue && !o.Force:
		return o.queueRefusal(m, from)
	}
	return ""
}

// claims reports whether the caller vouches for the queue of a message that names none, or only its topic.
func (o *ReplayOptions) claims(m *broker.Stored, from provenance) bool {
	isUnknown := from.Queue == "" && len(boundQueues(m)) == 0
	lacksGroup := from.Queue != "" && strings.HasPrefix(o.Queue, from.Queue+"/")
	callerCanVouch := o.Route == RouteQueue && o.Queue != "" && o.BelongsToQueue != nil
	if !isUnknown && !lacksGroup {
		return false
	}
	return callerCanVouch && o.BelongsToQueue(m)
}

// originRefusal says why m must not be published again.
func (o *ReplayOptions) originRefusal(m *broker.Stored, from provenance) string {
	switch {
	case from.routeTrust == routeUnknown:
		return queues.UnusableRoute.Refusef("its consumer has published it again, so its first exchange is not known: replay it to its queue")
	case from.queueTrust == queueMayBeDelay && o.queueRefusal(m, from) != "":
		return from.unconfirmedReason()
	case len(extraRoutingKeys(m, from.Queue)) > 0:
		return queues.UnusableRoute.Refusef("it had several routing keys (CC), and a copy with only the first may miss its queue: replay it to its queue")
	case from.routeUntrusted() && !o.AcceptOrigin:
		return queues.UnprovenOrigin.Refusef("its producer may have chosen the origin that it shows, so a replay to its queue is safer")
	}
	return ""
}

// queueRefusal says why a message must not go to the queue that it shows.
func (o *ReplayOptions) queueRefusal(m *broker.Stored, from provenance) string {
	personConfirmsQueue := o.Queue != "" || slices.Contains(o.Named, from.Queue) || o.AcceptOrigin
	switch {
	case from.Queue == "" && len(boundQueues(m)) > 0:
		return queues.UnknownQueue.Refusef("its route leads to the queues %q, and it failed in one of them", boundQueues(m))
	case from.Queue == "":
		return queues.UnknownQueue.Refusef("nothing says in which queue it failed")
	case from.Queue != o.queueOf(from.Origin):
		return queues.OtherQueue.Refusef("it belongs to queue %q", from.Queue)
	case from.queueUnconfirmed() && !personConfirmsQueue:
		return from.unconfirmedReason()
	}
	return ""
}

// keyRefusal says why m is refused for its original key, or because that key cannot be trusted.
func (o *ReplayOptions) keyRefusal(m *broker.Stored, from provenance) string {
	if len(o.RefuseKeys) == 0 {
		return ""
	}
	if !from.known {
		return queues.RefusedKey.Refusef("its original key is not known, and may be a refused one")
	}
	// Test every key that any record shows, trusted or not: it is safer to refuse too much.
	keys := append(extraRoutingKeys(m, from.Queue), from.Key, m.Message.Origin.Key, claimOf(m).Key)
	for _, key := range keys {
		if g, ok := matchAny(o.RefuseKeys, key); ok && key != "" {
			return queues.RefusedKey.Refusef("its key matches %q, which is refused", g)
		}
	}
	switch {
	case o.AcceptOrigin:
		return ""
	case from.routeUntrusted():
		return queues.UnprovenOrigin.Refusef("its producer may have chosen the original key that it shows, to get past those that are refused")
	case from.isDirect():
		return queues.UnprovenOrigin.Refusef("it came to its queue directly, perhaps from a library that republishes failed messages, so its first key is not known")
	}
	return ""
}

// probeOrigin says why nothing can be published to where a message came from: its exchange is
// gone, or we may not write there. A broker that cannot tell refuses the copy.
func (r *replayRun) probeOrigin(from broker.Origin) (why string, err error) {
	outlets, can := r.sifter.(broker.Outlets)
	if r.Route != RouteOrigin || !can {
		return "", nil
	}
	closed, asked := r.exchangeErrs[from.Exchange]
	if !asked {
		closed = probeExchange(r.ctx, outlets, from.Exchange)
		r.exchangeErrs[from.Exchange] = closed
	}
	if closed == nil && from.Exchange == "" { // its keys are names of queues
		_, closed = r.sifter.Depth(r.ctx, from.Key)
	}
	if closed != nil && !broker.Permanent(closed) {
		return "", closed
	}
	if closed != nil && !errors.Is(closed, broker.ErrUnsupported) {
		return queues.UnusableRoute.Refusef("its origin accepts no messages: %v", closed), nil
	}
	return "", nil
}

// probeExchange opens an outlet to an exchange and closes it.
func probeExchange(ctx context.Context, to broker.Outlets, exchange string) error {
	outlet, err := to.OpenOutlet(ctx, exchange, nil)
	if err != nil {
		return err
	}
	return outlet.Close(ctx)
}
