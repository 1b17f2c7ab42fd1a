package awssqs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/lease"
)

// lookWait is how long a look at the held messages waits: a receive that does
// not wait asks only some of the servers that a queue is spread over.
const lookWait = time.Second

// showsAfter is how long after the end of its hiding a message is sure to be visible.
const showsAfter = 200 * time.Millisecond

// headStart is how long a message that is not due stays visible before the next look. A sift that waits for it asks once
// in lookWait. With less, the two can fall into step, and the sift comes second every time.
const headStart = 2 * lookWait

// returner brings held messages back: it takes what waits beside the source,
// hides what is not due yet, copies what is due to the source and deletes it.
// SQS cannot show the head of a queue, so each look takes all that is visible.
//
// A message is hidden for two leases at most, so that an operator's sift, which
// waits for as long, gets each of them before its time.
type returner struct {
	lender *lender
	url    string
	parked string // for messages that the source no longer accepts
	lease  time.Duration
	plan   plan

	undeleted atomic.Pointer[string] // the receipt of a message that was copied and could not be deleted
	warned    bool                   // since the last successful receive; used only by look

	warnForeign sync.Once
}

func newReturner(l *lender, url, parked string) *returner {
	return &returner{lender: l, url: url, parked: parked, lease: l.broker.conf.Lease, plan: newPlan()}
}

func (r *returner) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	idle := time.Now()
	for {
		select {
		case <-timer.C:
			r.plan.pass(time.Now())
			ours, foreign := r.look()
			r.leave(foreign)
			if idle = time.Now().Add(r.lease); ours == 0 && len(foreign) > 0 {
				idle = time.Now().Add(foreignPause)
			}
		case <-r.plan.changed:
		case <-r.lender.loans.Done():
			return
		}
		timer.Reset(time.Until(r.plan.first(idle)))
	}
}

// look goes through all that is visible. An error ends it, and the next look tries again.
// It counts our messages, and returns the others, which are still hidden.
func (r *returner) look() (ours int, foreign []hiding) {
	for len(foreign) < mostForeign && r.lender.loans.Err() == nil && r.mayDelete() {
		// Finish even if the session ends: an interrupted request has an unknown outcome, and could cause a duplicate copy.
		list, age, err := r.lender.client.receive(context.Background(), r.asking())
		switch {
		case err == nil:
			r.warned = false
		case errors.Is(err, broker.ErrPermission), errors.Is(err, broker.ErrRefused):
			r.stuck(err)
		}
		if len(list) == 0 {
			break
		}
		until := time.Now().Add(lease.Sure(r.lease) - age)
		due, later, others := r.sort(list)
		ours, foreign = ours+len(due)+len(later), append(foreign, others...)
		r.postpone(later)
		r.bringBack(due, until)
	}
	return ours, foreign
}

// stuck warns once each time that the hold queue stops working: nothing else shows it.
func (r *returner) stuck(err error) {
	if !r.warned {
		r.lender.warn("held messages do not come back: " + err.Error())
	}
	r.warned = true
}

// owed reports whether a deletion has failed and can still succeed.
func owed(err error) bool {
	return errors.Is(err, broker.ErrPermission) || errors.Is(err, broker.ErrUnreachable)
}

// mayDelete repeats a deletion that failed. While it keeps failing, each look would copy the same messages once more.
func (r *returner) mayDelete() bool {
	receipt := r.undeleted.Load()
	if receipt == nil {
		return true
	}
	err := r.lender.client.remove(context.Background(), r.url, []string{*receipt})[0]
	if owed(err) {
		r.stuck(err)
		return false
	}
	r.undeleted.Store(nil)
	return true
}

func (r *returner) asking() asked {
	return asked{url: r.url, most: maxBatch, hidden: r.lease, wait: lookWait}
}

// held is a message in its hold.
type held struct {
	*letter
	capture *broker.Capture
	due     time.Time // by the SQS clock, so local clock steps do not affect it
}

// sort separates the due messages from the rest. It waits for none, since that would delay the whole batch.
func (r *returner) sort(list []types.Message) (due, later []held, foreign []hiding) {
	for _, raw := range list {
		h := held{letter: open(raw, true)}
		if !h.heldFor(r.lender.sub.Queue) {
			foreign = append(foreign, hiding{h.receipt, 0})
			continue
		}
		h.capture, _ = h.letter.capture("")
		r.lender.client.clock.saw(h.sent)
		wait := cmp.Or(time.Duration(h.packed.Wait)*time.Millisecond, r.lender.sub.Hold)
		if h.due = h.sent.Add(wait); r.until(h.due) > 0 {
			later = append(later, h)
		} else {
			due = append(due, h)
		}
	}
	return due, later, foreign
}

func (r *returner) until(due time.Time) time.Duration { return due.Sub(r.lender.client.clock.now()) }

// postpone hides what is not due, and plans the next look at it.
func (r *returner) postpone(list []held) {
	if len(list) == 0 {
		return
	}
	hidings := make([]hiding, len(list))
	for i, h := range list {
		hidden, look := r.pause(r.until(h.due))
		r.plan.add(time.Now().Add(look))
		hidings[i] = hiding{h.receipt, seconds(hidden)}
	}
	ctx, cancel := context.WithTimeout(context.Background(), giveBackTime)
	defer cancel()
	_ = r.lender.client.hide(ctx, r.url, hidings) // else the lease ends by itself
}

// pause says how long to hide a message that is due in left, and when to look at it again. An operator's sift gets a head
// start, but that makes no message late.
func (r *returner) pause(left time.Duration) (hidden, look time.Duration) {
	hidden = time.Duration(seconds(min(left, 2*r.lease))) * time.Second
	return hidden, max(hidden+showsAfter, min(hidden+headStart, left))
}

// bringBack copies held messages to the source and then deletes them, all at the same time: an outage may have left
// thousands. Those of one group of a FIFO queue go one after the other. A message that was not copied stays, with those of
// its group behind it, until its lease ends.
func (r *returner) bringBack(list []held, until time.Time) {
	lines := map[string][]held{}
	for _, h := range list {
		line := h.id
		if r.lender.source.fifo {
			line = h.ownGroup()
		}
		lines[line] = append(lines[line], h)
	}
	var (
		all  sync.WaitGroup
		once sync.Once // report only the first failure
	)
	for _, line := range lines {
		all.Go(func() {
			for _, h := range line {
				if err := r.bring(h, until); err != nil {
					once.Do(func() { r.failed(err) })
					return
				}
			}
		})
	}
	all.Wait()
}

func (r *returner) bring(h held, until time.Time) error {
	if time.Now().After(until) {
		return nil // another consumer may have it
	}
	parked, err := r.moveOn(h)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	// A message that is not deleted comes back twice, marked by its capture.
	if owed(r.lender.client.removeOne(ctx, r.url, h.receipt, until)) {
		r.undeleted.Store(&h.receipt)
	}
	if !parked {
		r.lender.loans.Notify(broker.NoticeReturned, h.captureID())
	}
	return nil
}

func (h held) captureID() string {
	if h.capture == nil {
		return ""
	}
	return h.capture.ID
}

// moveOn copies a held message to the source, or parks it if the source rejects it even with a minimal capture.
func (r *returner) moveOn(h held) (parked bool, err error) {
	forms, err := h.again()
	if err != nil {
		return false, err
	}
	err = r.lender.client.storeFirst(context.Background(), r.lender.source.url, forms...)
	if !refusedItself(err) {
		return false, err
	}
	if failed := r.park(h); failed != nil {
		return false, failed
	}
	r.lender.warn(fmt.Sprintf("held message %.100s is parked, since its queue does not take it back: %v", h.firstID(), err))
	return true, nil
}

func (r *returner) park(h held) error {
	l := r.lender
	c := broker.Capture{ID: newID(), Attempt: 1, Origin: h.origin(l.sub.Queue)}
	if h.capture != nil {
		c = *h.capture
	}
	c.Reason = broker.ReasonOversize
	dedup, alone := string(copyPark)+"-"+h.id, ""
	if l.source.fifo {
		alone = dedup
	}
	most := l.source.most(l.broker.names.parkedOf(l.sub.Queue))
	o, _, err := h.captured(&c, alone, most, 0)
	if err != nil {
		return err
	}
	body, err := h.bodyOnly(&c, alone, most)
	if err != nil {
		return err
	}
	o.dedup, body.dedup = dedup, dedup
	return l.client.storeFirst(context.Background(), r.parked, o, body)
}

// again returns the copies to try on the source: one as it was held, and one with a minimal capture.
func (h held) again() ([]*outgoing, error) {
	p := *h.packed
	p.Folded, p.Wait = nil, 0
	o, err := h.copyWith(&p, "")
	if err != nil {
		return nil, err
	}
	forms := []*outgoing{o}
	if h.capture != nil {
		lean := leanest(h.capture)
		less, whole, err := h.captured(&lean, "", o.size()-1, 0)
		if err != nil {
			return nil, err
		}
		if whole {
			forms = append(forms, less)
		}
	}
	for _, o := range forms {
		o.dedup = string(copyReturn) + "-" + h.id
	}
	return forms, nil
}

func (r *returner) failed(err error) {
	if r.lender.loans.Err() == nil {
		r.lender.warn("a held message could not be returned and stays: " + err.Error())
	}
}
