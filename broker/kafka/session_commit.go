package kafka

// One goroutine makes all commits of a session, one at a time. A commit has a ledger for each changed partition. So it
// does two jobs. It makes the settlements since the last commit durable, and it counts a delivery for newly claimed
// records, which the consumer may receive only afterwards.
//
// The prefetch bounds the claimed records. A commit lingers, to carry more settlements, as long as the handlers have
// work. Under steady traffic it also reserves offsets, by counting their deliveries before the records arrive
// (session_claim.go).
//
// A claimed record waits in s.claimed for its commit, and then in s.receivable for the consumer. Records of one key run
// one after the other; the delivery that runs is the key's holder. A failed record is settled by publishing a copy of
// it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
)

const (
	// While there is work for the handlers, a commit waits this long for more settlements.
	shortLinger = 2 * time.Millisecond  // if at least half of the prefetch is free
	longLinger  = 20 * time.Millisecond // otherwise

	// noCommitDue is the linger while nobody has asked for a commit. Any request is shorter.
	noCommitDue = time.Duration(math.MaxInt64)

	// A ledger is stored as the metadata of a committed offset, whose size the broker limits. minMetadata is the lowest
	// such limit that the session adapts to, in bytes. It holds a few records.
	minMetadata = 64

	// offsetRenewal is how often a partition is committed although it has not changed.
	offsetRenewal = 3 * time.Hour
)

// committer makes a session's commits, one at a time, and decides when the next is due.
type committer struct {
	session    *session
	lostAnswer lostAnswerHook
	roundTrips prefetch.RoundTrips // how long commits take, from which the consumer sizes its prefetch

	// The session's lock guards the rest.
	waiters       []commitWaiter
	metadataLimit int // the most bytes of a ledger

	// A member also commits where the group starts on partitions that it does not own, if they have no commit yet.
	// Otherwise a later member could not tell them from newly added ones, which it reads from the beginning.
	pendingStarts map[partitionID]int64 // those offsets
	startsChecked bool                  // pendingStarts is up to date

	begun, confirmed int           // commits are numbered: the last that has begun, and the last that was confirmed
	beganAt          time.Time     // of the last that has begun
	renewedAt        time.Time     // see renewOffsets
	over             chan struct{} // closed when no more will be made

	wake   signal        // each time it is raised, the loop claims records and commits what has changed
	linger time.Duration // the shortest that was asked for since the last commit
	wakeAt time.Time     // when timer fires; zero if it needs to be set
	timer  *time.Timer   // raises wake

	restUntil time.Time // only an urgent commit begins before then: see postpone
}

// commitWaiter is a settlement that the next commit makes durable.
type commitWaiter struct {
	done       func(error)
	copied     bool // a copy of the record is already stored, to retry, hold or park it
	lingers    bool // no other record waits for this commit, so it may be late
	unanswered bool // a commit that carried it got no answer, and so may have been stored
}

func newCommitter(s *session) *committer {
	c := &committer{session: s, metadataLimit: maxMetadata, wake: make(signal, 1), linger: noCommitDue, over: make(chan struct{})}
	c.pendingStarts = maps.Clone(s.topology.start)
	c.timer = time.AfterFunc(0, c.wake.raise) // wakeBy resets it from now on
	return c
}

// dueWithin asks for a commit after linger at the latest. The session's lock is held.
func (c *committer) dueWithin(linger time.Duration) {
	if linger >= c.linger {
		return
	}
	c.linger = linger
	if linger == 0 {
		c.wake.raise()
	} else {
		c.wakeBy(time.Now().Add(linger))
	}
}

// dueNow asks for a commit at once. The session's lock is held.
func (c *committer) dueNow() { c.dueWithin(0) }

// wakeBy makes the commit loop wake up at the given time or earlier. The session's lock is held.
func (c *committer) wakeBy(at time.Time) {
	if c.wakeAt.IsZero() || at.Before(c.wakeAt) {
		c.wakeAt = at
		c.timer.Reset(time.Until(at))
	}
}

// schedule asks for a commit: at once if a handler could run out of work or the session is paused, and otherwise after
// a linger. The lock is held.
func (c *committer) schedule() {
	s := c.session
	switch {
	case len(s.receivable)+len(s.claimed) == 0, s.prefetch == 0: // no delivery is left for the handlers, or the session is paused
		c.dueNow()
	case 2*s.prefetchUsed <= s.prefetch: // half of the prefetch is free
		c.dueWithin(shortLinger)
	default:
		c.dueWithin(longLinger)
	}
}

// scheduleForBlocked asks for a commit that claims records of other keys, because each unreceived delivery waits for an
// earlier one of its key. The lock is held.
func (c *committer) scheduleForBlocked() {
	s := c.session
	// A failed record holds its key until its copy is stored, and copies are collected for a batch. So if more
	// deliveries are blocked than a full batch has copies, send the batch now.
	if fullBatch := s.prefetch / slotsPerWaitingCopy; len(s.receivable) > fullBatch {
		s.copies.flushEarly()
	}
	switch {
	case s.reserver.active: // the source's buffers were empty, so a commit would find little to claim
		c.dueWithin(reserveLinger)
	case 2*len(c.waiters) >= s.prefetch: // half of the prefetch is settled, and can be claimed again
		c.dueNow()
	case len(c.waiters) > 0: // some slots are free
		c.dueWithin(shortLinger)
	case s.keys[s.receivable[0].entry.key].slowAt.IsZero():
		// Records that wait too long for their key's holder are taken back, to free their slots. The holder that blocks
		// the oldest is not being timed yet, and a commit starts that (passSlowKeys).
		c.dueWithin(shortLinger)
	}
}

// afterCommit calls w.done when the ledgers, as they are now, are committed. The lock is held, and the session has not ended.
func (c *committer) afterCommit(w commitWaiter) {
	c.waiters = append(c.waiters, w)
	if w.lingers {
		c.dueWithin(reserveLinger) // several times longLinger
	} else {
		c.schedule()
	}
}

// run commits until the session ends. Ending gives the unsettled records back, and one more commit takes their
// deliveries off the count. For that commit, ctx lasts a little longer than the session.
func (c *committer) run(ctx context.Context) {
	s := c.session
	for last := false; !last; {
		select {
		case <-c.wake:
			if c.postpone() {
				continue
			}
		case <-s.Done():
			last = true
		}
		if err := c.commitWithRetries(ctx); err != nil {
			s.end(err)
		}
	}
	close(c.over)
	s.mu.Lock()
	c.timer.Stop()
	left := c.waiters
	s.mu.Unlock()
	// These settlements were never confirmed. One that may have been committed counts as a success.
	for _, w := range left {
		if w.unanswered {
			w.done(nil)
		} else {
			w.done(errTakenBack(w.copied))
		}
	}
}

// postpone reports whether a commit that is not urgent should wait until restUntil, and then sets the timer. That gives
// fast handlers the time to finish a prefetch: a small commit now would hold up the full one.
func (c *committer) postpone() bool {
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	urgent := c.linger == 0 || len(s.receivable) == 0 // dueNow was called, or the handlers have nothing left to take
	if urgent || time.Until(c.restUntil) <= 0 {
		return false
	}
	c.wakeAt = time.Time{} // so that wakeBy accepts a later time too
	c.wakeBy(c.restUntil)
	return true
}

// commitWithRetries commits, and tries again through a rebalance or the move of a coordinator. Each try is built anew,
// so that it has no partition that was revoked meanwhile. The coordinator does not check who owns a partition, so such
// a commit would overwrite the new owner's.
func (c *committer) commitWithRetries(ctx context.Context) error {
	s := c.session
	giveUp := time.Now().Add(s.outageTimeout())
	for tries := 0; ; tries++ {
		err := c.commit(ctx)
		switch {
		case err == nil:
			return nil
		case isAny(err, kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.StaleMemberEpoch): // try again
		case isAny(err, kerr.OffsetMetadataTooLarge, kerr.InvalidCommitOffsetSize) && c.shrinkLedgers(): // try a shorter one
		case s.ctx.Err() != nil, broker.HasClass(err):
			// The session has ended, or err wraps an error of package broker already, which makes it final.
			return s.member.explain(err)
		case isUnknownTopic(err): // try again, while the watcher finds out whether the topic is gone
			s.watcher.checkNow.raise()
		case !errors.Is(classOf(err), broker.ErrUnreachable): // a refusal; only an outage is worth another try
			return s.member.explain(err)
		}
		pause := backoff(tries) / 4 // shorter than for other requests; deliveries and settlements wait meanwhile
		if time.Now().After(giveUp) || !wait.Sleep(ctx, pause) {
			return s.member.explain(err)
		}
	}
}

// shrinkLedgers halves the room for ledgers, for a broker with a lower offset.metadata.max.bytes. It takes back the
// unreceived deliveries, so that the next try claims only as many as fit. It reports false if the room cannot shrink
// further.
func (c *committer) shrinkLedgers() bool {
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.metadataLimit <= minMetadata {
		return false
	}
	c.metadataLimit /= 2
	s.recall((*delivery).unreceived)
	return true
}

// commitRound is one try to commit.
type commitRound struct {
	began   time.Time
	request *kmsg.OffsetCommitRequest
	offsets map[*partition]int64
	claimed []*delivery
	waiters []commitWaiter
}

// commit makes one try. On success it reports the settlements, and hands out the claimed records.
func (c *committer) commit(ctx context.Context) error {
	if err := c.forgetCommittedStarts(ctx); err != nil {
		return err
	}
	round, err := c.begin()
	if err != nil {
		return err
	}
	if len(round.request.Topics) > 0 { // otherwise nothing has changed, and the round succeeds without a request
		decoded := make(chan struct{})
		go func() {
			for _, d := range round.claimed { // build their messages while the request is under way
				d.decode()
			}
			close(decoded)
		}()
		err = c.send(ctx, round.request)
		<-decoded
		c.roundTrips.Add(time.Since(round.began))
	}
	if err != nil {
		c.undo(round, err)
		return err
	}
	// The consumer must hear of a settlement before it gets the delivery that takes its slot, or it would count more
	// than its prefetch. Report a quarter first, so that the handlers can start while it hears of the rest.
	early := len(round.waiters) / 4
	for _, w := range round.waiters[:early] {
		w.done(nil)
	}
	c.confirm(round, early)
	for _, w := range round.waiters[early:] {
		w.done(nil)
	}
	c.finish(round)
	return nil
}

// begin claims records, and builds the request from the ledgers that have changed. It also schedules a later commit,
// because an accepted commit proves that the group still has this member.
func (c *committer) begin() (commitRound, error) {
	s := c.session
	req := kmsg.NewPtrOffsetCommitRequest()
	s.mu.Lock()
	defer s.mu.Unlock()
	req.Group = s.topology.group
	req.InstanceID = s.member.instanceID
	req.MemberID, req.Generation = s.client.GroupMetadata()
	rejoinedUnderNewID := len(s.assigned.partitions) > 0 && req.MemberID != s.member.id
	if s.member.lost || rejoinedUnderNewID { // others may have had its partitions meanwhile
		return commitRound{}, kerr.UnknownMemberID
	}
	now := time.Now()
	c.linger = noCommitDue
	// Forget a timer that has fired. A pending one stays, because making it earlier again costs a system call.
	if !c.wakeAt.After(now) {
		c.wakeAt = time.Time{}
	}
	// A confirmed commit proves the membership for SessionTimeout. Look four times in that period, and renew the proof
	// once a third of it has passed.
	c.wakeBy(now.Add(s.broker.conf.SessionTimeout / 4))
	c.begun++
	c.beganAt = now
	s.claim(now)
	for _, p := range s.assigned.partitions {
		p.advance() // past offsets that have no record to deliver
	}
	s.reserve(now)
	c.renewOffsets(now)
	s.throttle() // the claims have made room in the buffers, so paused partitions may be fetched again
	round := commitRound{began: now, request: req, offsets: map[*partition]int64{}, claimed: slices.Clone(s.claimed), waiters: c.waiters}
	c.waiters = make([]commitWaiter, 0, len(round.claimed)) // each claimed record will bring one
	// To renew the proof, commit the first partition even if it has not changed.
	renew := s.member.validUntil.Sub(now) < s.broker.conf.SessionTimeout*2/3
	for i, p := range s.assigned.partitions {
		provesMembership := renew && i == 0
		if p.changed || provesMembership {
			offset, metadata := p.encode(c.metadataLimit)
			// The metadata is empty if the offset says it all. But on the driver's retry and hold topics, a commit
			// without a ledger counts as an operator's reset of the offsets.
			if metadata == "" && p.kind != appTopic {
				metadata = emptyLedger(offset)
			}
			round.offsets[p] = offset
			p.changed = false
			c.addOffset(req, p.partitionID, offset, metadata)
		}
	}
	c.addStarts(req) // see pendingStarts
	return round, nil
}

// renewOffsets has all partitions committed now and then, and at a stop. Under Kafka 4's protocol, an offset's retention
// counts from its last commit, and not from when its group became empty. So a short stop would lose that of an idle
// partition. The lock is held.
func (c *committer) renewOffsets(now time.Time) {
	if isStopping := errors.Is(c.session.err, errClosed); !isStopping && now.Sub(c.renewedAt) < offsetRenewal {
		return
	}
	c.renewedAt = now
	for _, p := range c.session.assigned.partitions {
		p.changed = true
	}
}

func (c *committer) addOffset(req *kmsg.OffsetCommitRequest, id partitionID, offset int64, metadata string) {
	i := slices.IndexFunc(req.Topics, func(t kmsg.OffsetCommitRequestTopic) bool { return t.Topic == id.topic })
	if i < 0 {
		i = len(req.Topics)
		req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: id.topic, TopicID: c.session.topology.consumed[id.topic].id})
	}
	t := &req.Topics[i]
	t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: id.index, Offset: offset, LeaderEpoch: noLeaderEpoch, Metadata: &metadata})
}

// send sends a plain request: the client's own commit waits for the end of a rebalance.
func (c *committer) send(ctx context.Context, req *kmsg.OffsetCommitRequest) error {
	ctx, cancel := context.WithTimeout(ctx, c.session.broker.conf.SessionTimeout)
	defer cancel()
	c.lostAnswer.seen.Store(false)
	resp, err := req.RequestWith(ctx, c.session.client)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return err
}

// lostAnswerHook notices a commit that was sent and not answered. The client repeats it, and reports only the last try.
type lostAnswerHook struct{ seen atomic.Bool }

// OnBrokerE2E implements [kgo.HookBrokerE2E].
func (h *lostAnswerHook) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, result kgo.BrokerE2E) {
	if key == kmsg.OffsetCommit.Int16() && result.Err() != nil {
		h.seen.Store(true)
	}
}

// undo leaves the changes and settlements of a failed commit to the next one, and notes if it may have arrived all the
// same.
func (c *committer) undo(round commitRound, err error) {
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	for p := range round.offsets {
		p.changed = true
	}
	// One of the client's earlier tries had no answer, or the last had none: only a kerr.Error comes from the broker.
	if c.lostAnswer.seen.Load() || !errors.As(err, new(*kerr.Error)) {
		for i := range round.waiters {
			round.waiters[i].unanswered = true
		}
	}
	c.waiters = append(round.waiters, c.waiters...)
}

// confirm notes an accepted commit, and hands out up to n of its deliveries. The membership and the reserved offsets
// now count as confirmed too.
func (c *committer) confirm(round commitRound, n int) {
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, offset := range round.offsets { // empty if no request was sent, which proves nothing about the membership
		p.commit = offset
		s.member.validUntil = round.began.Add(s.broker.conf.SessionTimeout)
		p.reservation.usable = p.reservation.wanted // records below that offset may now start without a commit
	}
	n = min(n, len(s.claimed))
	if n > 0 {
		s.receivable = append(s.receivable, s.claimed[:n]...)
		s.claimed = slices.Delete(s.claimed, 0, n)
		s.broadcast()
	}
}

// finish hands out the other deliveries of an accepted commit, and the buffered records that it has reserved. Commits
// that are not urgent then rest for as long as this one took, between shortLinger and longLinger.
func (c *committer) finish(round commitRound) {
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.receivable = append(s.receivable, s.claimed...)
	s.claimed = slices.Delete(s.claimed, 0, len(s.claimed))
	rest := max(time.Since(round.began), shortLinger)
	c.restUntil = time.Now().Add(min(rest, longLinger))
	c.confirmed = c.begun
	s.settling -= len(round.waiters) // Close waits for this to reach zero
	now := time.Now()
	for _, p := range s.assigned.partitions {
		s.claimReserved(p, now)
	}
	s.broadcast()
}

// errTakenBack is the outcome of a settlement that came too late. copied says that a copy of the record is stored
// already.
func errTakenBack(copied bool) error {
	class := broker.ErrClosed
	if copied {
		class = broker.ErrUnknown // the record now exists twice
	}
	return fmt.Errorf("kafka: settle: the record has gone back to its group, and comes again: %w", class)
}
