package triage

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// End is what happened to a replayed message. The set is closed.
type End string

// The ends.
const (
	// EndProcessed: the handler succeeded. EndDiscarded: the handler dropped the
	// message on purpose.
	EndProcessed End = "processed"
	EndDiscarded End = "discarded"

	// EndSame and EndOther: the message failed again and is kept for a person. EndSame
	// means that the reason is the same as before.
	EndSame  End = "failed_again"
	EndOther End = "failed_otherwise"

	// EndWaiting: the message failed again and will be retried.
	EndWaiting End = "waiting"

	// EndUnknown: there is no news. The message is still waiting, or a consumer is
	// working on it, or its consumer does not report: only Holdfast's consumers do.
	EndUnknown End = "no_news"
)

// Fate is what happened to one replayed message.
type Fate struct {
	Type      string `json:"type"` // always "fate"
	ID        string `json:"id,omitempty"`
	MessageID string `json:"message_id,omitempty"`
	Position  int    `json:"position"` // before the replay, counted from 1
	End       End    `json:"end"`

	// Queue is the queue of the message. Found is where it is since it failed again, if
	// it had to be searched for.
	Queue string `json:"queue"`
	Found string `json:"found_in,omitempty"`

	// Error says why the message failed after the replay, and Before why it had failed
	// earlier. Error is empty if the consumer has recorded no new one.
	Error  string `json:"error,omitempty"`
	Before string `json:"error_before,omitempty"`

	reason string // why it had failed
}

func (f *Fate) final() bool { return f.End != EndWaiting && f.End != EndUnknown }

// Following finds out what happens to the messages of one replay. Holdfast's consumers
// report it. Messages that others reject are found in the queues where they end up.
type Following struct {
	replay string
	stop   func()

	mu        sync.Mutex
	pass      int
	fates     map[string]*Fate // by copy
	order     []string
	elsewhere map[string]int // copies that failed with other subscribers, by their queue
	told      bool           // a consumer has reported
	news      chan struct{}  // signals that there is news
}

// Follow starts to follow a replay. Pass the result to [ReplayOptions], and call Stop
// at the end.
func Follow(ctx context.Context, s broker.Sifter, replay string) (*Following, error) {
	f := &Following{replay: replay, stop: func() {}, fates: map[string]*Fate{}, elsewhere: map[string]int{}, news: make(chan struct{}, 1)}
	if watcher, can := s.(broker.Watcher); can {
		stop, err := watcher.Watch(ctx, replay, f.heard)
		if err != nil {
			return nil, err
		}
		f.stop = stop
	}
	return f, nil
}

// Stop stops following the replay.
func (f *Following) Stop() { f.stop() }

// begin starts a new pass. Passes are numbered because several may cover the same place.
func (f *Following) begin() {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pass++
}

// copyOf returns a name for the copy of m that is unique within its replay. The caller holds the lock.
func (f *Following) copyOf(m *broker.Stored) string {
	return fmt.Sprintf("%d:%s#%d", f.pass, m.Queue, m.Position+1)
}

// add follows a copy of m, and marks the copy in stamp.
func (f *Following) add(m *broker.Stored, queue string, stamp map[string]any) {
	if f == nil {
		return
	}
	fate := &Fate{Type: "fate", MessageID: m.Message.ID, Position: m.Position + 1, Queue: queue, End: EndUnknown}
	if m.Capture != nil {
		fate.ID = m.Capture.ID
	}
	fate.reason, fate.Before = whyKept(m)
	f.mu.Lock()
	defer f.mu.Unlock()
	name := f.copyOf(m)
	stamp[broker.HeaderWatched] = name
	f.fates[name], f.order = fate, append(f.order, name)
}

// forget stops following m, because its copy did not arrive.
func (f *Following) forget(m *broker.Stored) {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.fates, f.copyOf(m))
}

// whyKept returns why m is in its queue. A dead letter may still carry the error of an earlier failure.
func whyKept(m *broker.Stored) (reason, text string) {
	switch f := foreign(m); {
	case f.Error != "":
		return m.DeadLettered, f.Error
	case m.DeadLettered != "":
		return m.DeadLettered, ""
	case m.Capture != nil && m.Capture.Reason == "" && strings.HasPrefix(m.Capture.Error, unrecorded): // see keepGroup
		reason, _, _ = strings.Cut(strings.TrimPrefix(m.Capture.Error, unrecorded), ",")
		return reason, ""
	case m.Capture != nil:
		return string(m.Capture.Reason), m.Capture.Error
	}
	return "", ""
}

// groupOf is the group of a failure. Its reason counts where there is no text.
func groupOf(reason, text string) string {
	if text == "" {
		return reason
	}
	return broker.Fingerprint(text)
}

// heard handles a report from a consumer.
func (f *Following) heard(n broker.News) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch fate := f.fates[n.Copy]; {
	case fate == nil:
		return
	case fate.Queue != n.Queue: // another subscriber's copy says nothing of the one that had failed
		if n.Fate == broker.FatePark.String() {
			f.elsewhere[n.Queue]++
		}
		return
	}
	f.told = true
	switch n.Fate {
	case broker.FateDone.String():
		f.became(n.Copy, EndProcessed, "")
	case broker.FateDiscard.String():
		f.became(n.Copy, EndDiscarded, n.Error)
	case broker.FatePark.String():
		f.failed(n.Copy, string(n.Reason), n.Error)
	default:
		f.became(n.Copy, EndWaiting, n.Error)
	}
}

// failed records that a message is kept for a human again. The lock is held.
func (f *Following) failed(name, reason, text string) {
	end := EndOther
	if fate := f.fates[name]; fate != nil && groupOf(fate.reason, fate.Before) == groupOf(reason, text) {
		end = EndSame
	}
	f.became(name, end, text)
}

// became records an end. The lock is held.
func (f *Following) became(name string, end End, text string) {
	fate := f.fates[name]
	if fate == nil || fate.final() {
		return
	}
	fate.End, fate.Error = end, text
	select {
	case f.news <- struct{}{}:
	default:
	}
}

// Ends counts the messages by what happened to them.
func (f *Following) Ends() map[End]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	ends := map[End]int{}
	for _, fate := range f.fates {
		ends[fate.End]++
	}
	return ends
}

// Elsewhere counts the copies that are known to have failed in queues other than the message's own: with [RouteOrigin],
// every subscriber gets a copy.
func (f *Following) Elsewhere() map[string]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.elsewhere)
}

// Fates returns what happened to each message, in the order of the replay.
func (f *Following) Fates() []Fate {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []Fate
	for _, name := range f.order {
		if fate := f.fates[name]; fate != nil {
			all = append(all, *fate)
		}
	}
	return all
}

const (
	// lookEvery is how often Wait checks the depth of the places while no consumer reports.
	lookEvery = 2 * time.Second

	// mostLooks limits how often Wait reads their messages meanwhile, because reading can have a cost.
	mostLooks = 2
)

// Wait waits until something has happened to every message, for at most patience.
// places are the queues in which messages end up when they fail again. told is called
// when there is news, and may be nil.
func (f *Following) Wait(ctx context.Context, s broker.Sifter, places []string, patience time.Duration, told func()) error {
	look := &looker{Following: f, sifter: s, places: places, depths: map[string]int{}}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for f.open() {
		select {
		case <-f.news:
			if told != nil {
				told()
			}
		case <-tick.C:
			if f.silent() && look.looks < mostLooks {
				if err := look.look(ctx); err != nil && ctx.Err() == nil {
					return err
				}
			}
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastLook)
			defer cancel()
			return look.look(last)
		}
	}
	return nil
}

// lastLook is how long the look at the end may take.
const lastLook = 30 * time.Second

func (f *Following) open() bool {
	ends := f.Ends()
	return ends[EndUnknown]+ends[EndWaiting] > 0
}

func (f *Following) silent() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.told
}

// looker looks for replayed messages in places that have changed.
type looker struct {
	*Following
	sifter broker.Sifter
	places []string
	depths map[string]int // when they were looked at
	looks  int
}

func (l *looker) look(ctx context.Context) error {
	for _, place := range l.places {
		depth, err := l.sifter.Depth(ctx, place)
		switch {
		case broker.Permanent(err): // it is not there yet, or not ours to see
			continue
		case err != nil:
			return err
		case depth.Messages == l.depths[place]:
			continue
		}
		l.looks++
		l.depths[place] = depth.Messages
		if _, err := List(ctx, l.sifter, Place{Queue: place}, ListOptions{}, l.found); err != nil {
			return err
		}
	}
	return nil
}

func (l *looker) found(m *broker.Stored) error {
	if ReplayID(m) != l.replay {
		return nil
	}
	reason, text := whyKept(m)
	name := textOf(replayHeader(m, broker.HeaderWatched))
	l.mu.Lock()
	defer l.mu.Unlock()
	fate := l.fates[name]
	if fate == nil || elsewhere(m, fate.Queue) {
		return nil
	}
	fate.Found = m.Queue
	if deadLetter(m) && text == "" && reason == fate.reason {
		l.became(name, EndSame, "") // there is no new error to compare
		return nil
	}
	l.failed(name, reason, text)
	return nil
}

// elsewhere reports whether m has certainly failed in another queue.
func elsewhere(m *broker.Stored, queue string) bool {
	from := originOf(m)
	return from.Queue != "" && from.Queue != queue && !from.unconfirmed
}
