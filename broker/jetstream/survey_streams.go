package jetstream

// This section checks Holdfast's own two streams.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// inspectOwnQueues checks the work and parked streams. A missing one is no fault, because the first consumer creates
// it. Despite their names, two fields of report get the faults of both streams: ParkedBounds the limits that drop
// messages, and ParkedErr any other setting that Holdfast refuses.
func (v *survey) inspectOwnQueues(ctx context.Context, report *broker.SourceSurvey, src source) {
	n, replicas := v.broker.names, v.broker.conf.Replicas
	for _, want := range []jetstream.StreamConfig{workStream(n, replicas), parkedStream(n, replicas)} {
		lookup := v.stream(ctx, want.Name)
		switch {
		case errors.Is(lookup.err, broker.ErrMissing):
			continue
		case lookup.err != nil:
			report.Unknown = append(report.Unknown, "stream "+want.Name+": "+lookup.err.Error())
			continue
		}
		v.testWrite(ctx, want, lookup.stream)
		have := lookup.stream.CachedInfo()
		// A size limit is "guarded" if the driver itself refuses copies well before it is reached. Such a limit drops
		// nothing, but the stream is full as soon as the usable part is.
		evictions := evictionRules(withoutGuardedLimit(have.Config))
		full := fullStream(have.State, usableLimits(have.Config))
		switch err := checkLossless(have.Config, want); {
		case len(evictions) > 0: // checkLossless refuses these too, but would name only the first
			report.ParkedBounds = append(report.ParkedBounds, evictions...)
		case err != nil:
			report.ParkedErr = errors.Join(report.ParkedErr, err)
		case full != "":
			v.reportFullStream(want.Name, full)
		}
		if want.Name == n.parkedStream() {
			report.ParkedRetention = have.Config.MaxAge
			v.inspectParked(ctx, report, src, lookup.stream)
		}
	}
}

// testWrite stores a message in one of Holdfast's streams and removes it, once for each survey. Only a write reveals a
// stream whose disk was full: it answers all other requests as if nothing was wrong.
func (v *survey) testWrite(ctx context.Context, want jetstream.StreamConfig, stream jetstream.Stream) {
	if v.writeTested[want.Name] {
		return
	}
	v.writeTested[want.Name] = true
	soon, cancel := context.WithTimeout(ctx, resendInterval) // a short wait, since such a stream never answers
	defer cancel()
	// Replace the wildcard of the stream's first subject: PREFIX.> becomes PREFIX.-, which no queue uses.
	m := &nats.Msg{Subject: strings.TrimSuffix(want.Subjects[0], ">") + "-"}
	err := v.conn.publish(soon, []outgoing{m}, want.Name)
	if err == nil {
		// Delete all messages of that subject, including any that an earlier test has left.
		trial := &sequenceRange{conn: v.conn, stream: stream, filter: m.Subject, from: 1, to: math.MaxInt64, removable: true}
		err = trial.clear(ctx)
	}
	switch {
	case errors.Is(err, broker.ErrPermission):
		v.result.Unknown = append(v.result.Unknown, "whether stream "+want.Name+" takes messages: "+err.Error())
	case isOutOfStorage(err):
		v.reportServerProcess(optional.OutOfStorage)
	case errors.Is(err, broker.ErrUnknown): // the request got no answer
		v.result.Trouble = append(v.result.Trouble, "stream "+want.Name+": it answers and stores nothing, so that nothing can be retried, held or parked in it; "+
			"its disk was full, and it does not recover by itself: restart "+v.conn.process.String())
	}
}

// reportServerProcess reports, once, a problem of the process that runs an embedded server, if it has one that would
// explain symptom. Such a problem affects all streams, not just the two that are tested with a write.
func (v *survey) reportServerProcess(symptom optional.Symptom) {
	problem := v.conn.process.problem(symptom)
	if problem == nil {
		return
	}
	if text := "the embedded broker: " + problem.Error(); !slices.Contains(v.result.Trouble, text) {
		v.result.Trouble = append(v.result.Trouble, text)
	}
}

// reportFullStream reports a nearly full stream once, however many sources (the application's consumers) share it. full
// is a phrase such as "has 95 of 100 messages".
func (v *survey) reportFullStream(name, full string) {
	text := "limit of stream " + name + ": it " + full + ", and nothing can be parked or held once it is full"
	if !slices.Contains(v.result.Trouble, text) {
		v.result.Trouble = append(v.result.Trouble, text)
	}
}

// evictionRules are the rules by which a stream of ours removes copies.
func evictionRules(have jetstream.StreamConfig) (list []string) {
	if have.MaxAge > 0 {
		list = append(list, fmt.Sprintf("stream %s drops messages after %v", have.Name, have.MaxAge))
	}
	if have.Discard == jetstream.DiscardOld && (have.MaxMsgs > 0 || have.MaxBytes > 0) {
		list = append(list, fmt.Sprintf("stream %s drops its oldest messages at its limit (%d messages, %d bytes; -1 is none)", have.Name, have.MaxMsgs, have.MaxBytes))
	}
	// A queue's parked messages share one subject, and so do its due copies.
	if have.MaxMsgsPerSubject > 0 && !have.DiscardNewPerSubject {
		list = append(list, fmt.Sprintf("stream %s keeps %d messages of a queue and drops the older ones", have.Name, have.MaxMsgsPerSubject))
	}
	return list
}

// inspectParked counts a source's parked messages, and finds the age of the oldest.
func (v *survey) inspectParked(ctx context.Context, report *broker.SourceSurvey, src source, stream jetstream.Stream) {
	subject := v.broker.names.parkedSubject(src)
	// request takes a name for errors, and the API subject on which to watch for a permission error.
	info, err := request(ctx, v.conn, "parked of "+src.String(), "STREAM.INFO."+v.broker.names.parkedStream(), func(ctx context.Context) (*jetstream.StreamInfo, error) {
		return stream.Info(ctx, jetstream.WithSubjectFilter(subject))
	})
	if err != nil {
		report.Unknown = append(report.Unknown, "how much is parked: "+err.Error())
		return
	}
	report.Parked = int(info.State.Subjects[subject])
	if report.Parked == 0 {
		return
	}
	parked := &sequenceRange{conn: v.conn, stream: stream, filter: subject, from: 1, to: info.State.LastSeq}
	oldest, err := parked.next(ctx, 0) // the first after sequence 0
	switch {
	case err != nil:
		report.Unknown = append(report.Unknown, "how old the oldest parked message is: "+err.Error())
	case oldest != nil:
		report.ParkedOldest = serverTime(info.TimeStamp).Sub(oldest.Time)
	}
}
