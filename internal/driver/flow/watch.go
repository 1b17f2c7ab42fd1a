package flow

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// WatchTime is how long a command watches. It spans two of Kafka's default commit intervals.
	WatchTime = 10 * time.Second

	// samplesPerWatch is how many samples follow the first, if the broker is quick enough.
	samplesPerWatch = 10

	// listeningTime is how long an empty queue is watched that has just been at work, where failures leave no other trace.
	listeningTime = 3 * time.Second

	// timeReserve is what a watch leaves of its caller's time, so that the answer is not lost.
	timeReserve = time.Second

	// maxConcurrentSamples limits the load on the broker, because a topic may have hundreds of groups.
	maxConcurrentSamples = 8
)

// Watch is the samples of one queue, oldest first.
type Watch struct {
	Samples []Sample
	Err     error // why the broker gave no further sample
}

// First returns the first sample. There must be one.
func (w Watch) First() *Sample { return &w.Samples[0] }

// Last returns the last sample. There must be one.
func (w Watch) Last() *Sample { return &w.Samples[len(w.Samples)-1] }

// Took returns the time between the first and the last sample. There must be one.
func (w Watch) Took() time.Duration { return w.Last().TakenAt.Sub(w.First().TakenAt) }

// Turnover counts the clients that have left and joined.
func (w Watch) Turnover() (left, joined int) {
	for i := 1; i < len(w.Samples); i++ {
		before, now := w.Samples[i-1].Clients.IDs, w.Samples[i].Clients.IDs
		left, joined = left+countMissing(before, now), joined+countMissing(now, before)
	}
	return left, joined
}

func countMissing(ids, from []string) (n int) {
	there := make(map[string]bool, len(from))
	for _, id := range from {
		there[id] = true
	}
	for _, id := range ids {
		if !there[id] {
			n++
		}
	}
	return n
}

// isComplete reports whether further samples would add nothing.
func (w Watch) isComplete() bool {
	first := w.First()
	// A consumer that gives up on every message keeps its queue empty, and only what the broker announces shows that.
	mayGiveUp := first.Recent != nil && first.Mark.Or(0) != 0 && first.Past.SinceFinished < WatchTime && w.Took() < listeningTime
	return !w.Last().HasWork() && !mayGiveUp || first.Consumers.Or(-1) == 0 && !first.Clients.Unlisted
}

// Watcher watches queues. It receives no message.
type Watcher struct {
	Sample func(ctx context.Context, queue string) (Sample, error)

	// For is the longest time of a watch. With 0, each queue gets one sample.
	For time.Duration

	// OnWait is called once, if the watch lasts long enough for a person to notice. It may be nil.
	OnWait func()
}

// Watch takes samples of each queue, and ends before the deadline of ctx. It leaves a queue as soon as that is empty, and
// at once if it has no consumer.
func (w Watcher) Watch(ctx context.Context, queues []string) map[string]Watch {
	if deadline, has := ctx.Deadline(); has {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-timeReserve))
		defer cancel()
	}
	onWait := func() {}
	if w.OnWait != nil {
		onWait = sync.OnceFunc(w.OnWait)
	}
	slots := make(chan struct{}, maxConcurrentSamples)
	watches := make([]Watch, len(queues))
	var running sync.WaitGroup
	for i, queue := range queues {
		running.Go(func() { watches[i] = w.watchOne(ctx, queue, slots, onWait) })
	}
	running.Wait()
	byQueue := map[string]Watch{}
	for i, queue := range queues {
		byQueue[queue] = watches[i]
	}
	return byQueue
}

func (w Watcher) watchOne(ctx context.Context, queue string, slots chan struct{}, onWait func()) (watch Watch) {
	for {
		slots <- struct{}{}
		at := time.Now()
		sample, err := w.Sample(ctx, queue)
		<-slots
		if err != nil {
			watch.Err = err
			return watch
		}
		sample.TakenAt = at
		watch.Samples = append(watch.Samples, sample)
		if watch.isComplete() || watch.Took() >= w.For || !wait.Sleep(ctx, w.For/samplesPerWatch-time.Since(at)) {
			return watch
		}
		onWait()
	}
}
