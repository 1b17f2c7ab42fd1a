package app

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
)

// On RabbitMQ, a message can go round without end in two ways: its consumer requeues it, or it is dead-lettered into a
// delay queue that leads back. If that is slow, two snapshots miss it. This section looks for such loops in the
// broker's recent statistics, and then reads messages to name the ones that loop, which are called suspects.

// maxLoopRequests bounds the requests for the recent statistics of single queues.
const maxLoopRequests = 100

// gatherLoops fills f.Loops, whose key, a [doctor.Head], is a virtual host and a queue. It runs only with c.OldestAges,
// which the doctor's command sets. Serve does not: it follows each queue over time instead.
func (c GatherConfig) gatherLoops(ctx context.Context, f *doctor.Facts) {
	client, err := management.New(management.Config{URL: c.Management, VHost: c.VHost})
	if err != nil || !c.OldestAges { // an error is unlikely, since the probe has just used this URL
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	f.Loops = map[doctor.Head]doctor.Loop{}
	suspected := map[doctor.Head]bool{}
	candidates := 0
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		isDelayQueue := f.RoleOf(q) == doctor.RoleWaiting
		// The count is some seconds old. So even a delay queue that seems empty is searched, if it is in the virtual
		// host of the AMQP login.
		canRead := f.Service != nil && f.Service.VHost == q.VHost
		mayHaveMessages := q.Messages > 0 || canRead
		switch {
		case isDelayQueue && mayHaveMessages:
			for _, source := range f.DeadLetterSources(q.VHost, q.Name) { // the queues that dead-letter into q
				suspected[doctor.Head{VHost: q.VHost, Queue: source}] = true
			}
		case mayRequeue(f, q):
			candidates++
			if candidates > maxLoopRequests {
				continue
			}
			if added := addRequeueLoop(ctx, client, f, q); added {
				suspected[doctor.Head{VHost: q.VHost, Queue: q.Name}] = true
			}
		}
	}
	if candidates > maxLoopRequests {
		f.Blind = append(f.Blind, fmt.Sprintf("slow loops in %d of the %d queues that have had redeliveries", candidates-maxLoopRequests, candidates))
	}
	c.addSuspects(ctx, f, suspected)
}

// mayRequeue reports whether a work queue has messages and has had more than one redelivery, so that its recent past
// may show a loop.
func mayRequeue(f *doctor.Facts, q *management.Queue) bool {
	return f.RoleOf(q) == doctor.RoleSource && q.Messages > 0 && q.Totals.Redelivered > 1
}

// addRequeueLoop adds q to f.Loops if its recent statistics show that consumers keep requeueing messages.
func addRequeueLoop(ctx context.Context, client *management.Client, f *doctor.Facts, q *management.Queue) (added bool) {
	samples, err := client.Recent(ctx, q.VHost, q.Name)
	if err != nil {
		f.Blind = append(f.Blind, fmt.Sprintf("slow loops in queue %q: %v", q.Name, err))
	}
	verdict := requeues.Judge(samples, requeues.DelayedRetryOf(q.InForce()))
	isLoop := verdict.Repeated && !verdict.Bounded // bounded redeliveries are retries that will end at the delivery limit
	if isLoop {
		f.Loops[doctor.Head{VHost: q.VHost, Queue: q.Name}] = doctor.Loop{Sure: verdict.Sure, Evidence: []string{verdict.Text}}
	}
	return isLoop
}

// addSuspects looks for the looping messages of each suspected queue. That needs a login over AMQP, so it works only in
// the virtual host of the broker's URL. A queue that could not be checked is noted in f.Blind.
func (c GatherConfig) addSuspects(ctx context.Context, f *doctor.Facts, suspected map[doctor.Head]bool) {
	var finder queues.SuspectFinder
	var rules queues.RulesFunc
	if len(suspected) > 0 && f.Service != nil && f.Service.Login == nil { // Login is the login's error
		if b, err := c.Open(ctx, c.Broker); err == nil {
			defer func() { _ = b.Close() }()
			finder, _ = b.(queues.SuspectFinder)
			rules = RabbitMQRules(b, ManagementAPI{URL: c.Management, VHost: f.Service.VHost, Timeout: routesTimeout})
		}
	}
	for queue := range suspected {
		err := fmt.Errorf("give a broker URL for virtual host %q", queue.VHost) // unless it can be searched
		if finder != nil && queue.VHost == f.Service.VHost {
			// Unasked keeps the search from taking a message out of a work queue.
			err = addSuspectsOf(ctx, f, finder, queues.Search{Queue: queue.Queue, Rules: rules, Unasked: true})
		}
		if _, known := f.Loops[queue]; err != nil && !known { // a loop that the statistics show is reported anyway
			f.Blind = append(f.Blind, fmt.Sprintf("whether the delayed messages of queue %q go round without end: %v", queue.Queue, err))
		}
	}
}

// addSuspectsOf adds the messages that search finds to the queue's entry in f.Loops. It fails if it finds none and the
// search was incomplete.
func addSuspectsOf(ctx context.Context, f *doctor.Facts, finder queues.SuspectFinder, search queues.Search) error {
	found, err := finder.FindSuspects(ctx, search)
	switch {
	case err != nil:
		return err
	case len(found.Messages) == 0 && len(found.Doubts) > 0:
		return fmt.Errorf("%s", found.Doubts[0])
	case len(found.Messages) == 0:
		return nil
	}
	queue := doctor.Head{VHost: f.Service.VHost, Queue: search.Queue}
	loop, hasRequeueLoop := f.Loops[queue]
	loop.Delayed = !hasRequeueLoop // without requeues in the statistics, the messages come back through a delay queue
	loop.Evidence = found.Evidence
	for _, m := range found.Messages {
		loop.Sure = loop.Sure || m.Likely
		loop.Evidence = append(loop.Evidence, "suspect "+m.ID+": "+m.Why)
	}
	f.Loops[queue] = loop
	return nil
}
