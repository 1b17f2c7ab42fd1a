package jetstream

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// checkPermissions checks, before the first message, that the session may publish to every subject it needs. It uses
// each subject once, in a way that changes nothing. Looking up the source and creating our streams have already
// succeeded and need no check.
func (c *conn) checkPermissions(ctx context.Context, n names, f sourceInfo) error {
	probes := c.permissionProbes(n, f)
	answers := make(chan error, len(probes))
	for _, m := range probes {
		c.requests.send(m, min(c.callTimeout, leaderElectionTimeout), func(_ *nats.Msg, err error) { answers <- err })
	}
	var errs []error
	for range probes {
		select {
		case err := <-answers:
			if errors.Is(err, broker.ErrPermission) || !c.alive() {
				errs = append(errs, err)
			} // a stream that has lost its leader just now refuses nothing
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	err := errors.Join(errs...)
	if errors.Is(err, broker.ErrPermission) {
		err = fmt.Errorf("%w; %s", err, permissionsPage)
	}
	return classify("check the permissions", err)
}

func (c *conn) permissionProbes(n names, f sourceInfo) []outgoing {
	back := source{n.workStream(), f.backConsumer()}
	list := []outgoing{pullProbe(f.source), ackProbe(f.source)}
	if !slices.Contains(f.offlineStreams, n.parkedStream()) {
		list = append(list, publishProbe(n.parked(f.source)), publishProbe(n.part(f.source, n.parkedStream(), "probe", 0)))
	}
	if slices.Contains(f.offlineStreams, n.workStream()) {
		return list
	}
	list = append(list, pullProbe(back), ackProbe(back), messageAPIProbe("GET", n.workStream()), messageAPIProbe("DELETE", n.workStream()),
		publishProbe(n.back(f.source)), publishProbe(n.wait(f.source, waitRetry, "probe")))
	if !f.transient() {
		list = append(list, publishProbe(n.wait(f.source, waitHold, "probe")))
	}
	return list
}

// publishProbe is a message that a stream refuses, since it expects another.
func publishProbe(subject string) outgoing {
	return &nats.Msg{Subject: subject, Header: nats.Header{headerExpectStream: {"-"}}}
}

// pullProbe is a pull request that cannot be read and brings nothing.
func pullProbe(s source) outgoing {
	return &nats.Msg{Subject: nextSubject(s), Data: []byte("{")}
}

// messageAPIProbe is a request for a message that is not there.
func messageAPIProbe(verb, stream string) outgoing {
	return &nats.Msg{Subject: apiPrefix + "STREAM.MSG." + verb + "." + stream, Data: fmt.Appendf(nil, `{"seq":%d}`, math.MaxInt64)}
}

func nextSubject(s source) string {
	return apiPrefix + "CONSUMER.MSG.NEXT." + s.stream + "." + s.consumer
}

// ackProbe reports progress on a message that does not exist.
func ackProbe(s source) outgoing {
	return &nats.Msg{Subject: ackSubject(s, math.MaxInt64), Data: ackProgress}
}

// ackSubject is a consumer's ack subject for the message at a sequence of its stream, whatever delivery that was.
func ackSubject(s source, seq int64) string {
	return fmt.Sprintf("$JS.ACK.%s.%s.1.%d.1.0.0", s.stream, s.consumer, seq)
}

// checkSubscribePermission waits until the server has taken a subscription, and returns its
// refusal. The client keeps the last error before it takes the answer to a
// flush.
func (c *conn) checkSubscribePermission(ctx context.Context, subject string) error {
	if err := c.flush(ctx); err != nil {
		return err
	}
	err := c.nc.LastError()
	if errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), `Subscription to "`+subject+`"`) {
		return fmt.Errorf("jetstream: %w: %w; %s", broker.ErrPermission, err, permissionsPage)
	}
	return nil
}
