package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// NamedQueues gathers the doctor's facts about a few queues, for `holdfast queue NAME`, where a person waits for the
// answer. Unlike [Gather], it reads no message, and does not check the person's login as if it were a service's.
type NamedQueues struct {
	Driver Broker
	Config Config // with which Driver was opened
	Names  []string

	// OnWait is called once if the queues are watched for long enough that a person should be told. It may be nil.
	OnWait func()
}

// Gather returns the facts that it has by the deadline of ctx. On RabbitMQ it asks the management API. On other brokers
// it asks the driver for a survey, which is its status report about the queues, and watches their counts meanwhile.
func (n NamedQueues) Gather(ctx context.Context) (f *doctor.Facts, err error) {
	f = &doctor.Facts{Names: doctor.Names{Namespaces: []string{n.Config.Namespace}}}
	if surveyor := broker.ToolsOf(n.Driver).Surveyor; surveyor != nil {
		f.Broker, err = n.surveyAndWatch(ctx, surveyor)
	} else {
		err = n.watchRabbitMQ(ctx, f)
	}
	f.Now = time.Now()
	return f, classifyTimeout(ctx, err)
}

func (n NamedQueues) surveyAndWatch(ctx context.Context, surveyor broker.Surveyor) (*doctor.BrokerFacts, error) {
	facts := &doctor.BrokerFacts{}
	var watching sync.WaitGroup
	watchCtx, stop := context.WithCancel(ctx)
	defer stop()
	watching.Go(func() { facts.Watches = n.Watch(watchCtx) })
	var before map[string]flow.Settings
	watching.Go(func() { before = n.readSettings(ctx) })
	survey, err := surveyor.Survey(ctx, n.Names)
	if !slices.ContainsFunc(survey.Sources, func(s broker.SourceSurvey) bool { return !findings.IsExplained(&s) }) {
		stop()
	}
	watching.Wait()
	facts.Product, facts.Survey, facts.Settings = survey.Product, survey, before
	for queue, settings := range before { // leave out the warnings of a passing state, such as a rebalance
		if len(settings.Warnings) > 0 && len(facts.Watches[queue].Samples) > 1 {
			if after, err := n.ReadSettings(ctx, queue); err == nil {
				settings.Warnings = slices.DeleteFunc(settings.Warnings, func(text string) bool { return !slices.Contains(after.Warnings, text) })
				facts.Settings[queue] = settings
			}
		}
	}
	return facts, err
}

// Watch watches the counts of the queues, and gathers nothing else.
func (n NamedQueues) Watch(ctx context.Context) map[string]flow.Watch {
	return flow.Watcher{Sample: samplerOf(n.Driver), For: flow.WatchTime, OnWait: n.OnWait}.Watch(ctx, n.Names)
}

func samplerOf(driver broker.Sifter) func(context.Context, string) (flow.Sample, error) {
	return func(ctx context.Context, queue string) (flow.Sample, error) {
		return queues.TakeSample(ctx, driver, queue)
	}
}

// ReadSettings returns nothing if the driver has no call for that.
func (n NamedQueues) ReadSettings(ctx context.Context, queue string) (flow.Settings, error) {
	if read := queues.ToolsOf(n.Driver).ReadSettings; read != nil {
		return read(ctx, queue)
	}
	return flow.Settings{}, nil
}

// readSettings leaves out the queues for which that fails. The survey reports their errors.
func (n NamedQueues) readSettings(ctx context.Context) map[string]flow.Settings {
	const maxAtOnce = 8
	read, slots := make([]flow.Settings, len(n.Names)), make(chan struct{}, maxAtOnce)
	var reading sync.WaitGroup
	for i, queue := range n.Names {
		slots <- struct{}{}
		reading.Go(func() {
			read[i], _ = n.ReadSettings(ctx, queue)
			<-slots
		})
	}
	reading.Wait()
	all := map[string]flow.Settings{}
	for i, queue := range n.Names {
		all[queue] = read[i]
	}
	return all
}

func (n NamedQueues) watchRabbitMQ(ctx context.Context, f *doctor.Facts) error {
	if n.Config.Management == "" {
		return errors.New("set HOLDFAST_MANAGEMENT to the URL of RabbitMQ's management API")
	}
	vhost := VHostOf(n.Config.URL)
	client, err := management.New(management.Config{URL: n.Config.Management, VHost: vhost})
	if err != nil {
		return err
	}
	if n.OnWait != nil {
		n.OnWait()
	}
	if f.Before, f.RabbitMQ, err = snapshotsInTime(ctx, client); err != nil {
		return err
	}
	if err := checkSameCluster(f.RabbitMQ, clusterNameOf(ctx, n.Driver)); err != nil {
		return err
	}
	f.Names.Namespaces = withOtherServicesNamespaces(f.RabbitMQ, n.Config.Namespace)
	f.Loops = map[doctor.Head]doctor.Loop{}
	f.Past = map[string][]management.Minute{}
	for _, name := range n.Names {
		addHistoryOf(ctx, client, f, doctor.Head{VHost: vhost, Queue: name})
	}
	return nil
}

// snapshotsInTime takes two snapshots, [DefaultObserve] apart. It returns only one, as last, if statistics are off or
// the second cannot be had before the deadline of ctx.
func snapshotsInTime(ctx context.Context, client *management.Client) (before, last *management.Snapshot, err error) {
	began := time.Now()
	first, err := client.Snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	deadline, hasDeadline := ctx.Deadline()
	tooLate := hasDeadline && time.Until(deadline) < DefaultObserve
	if tooLate || first.Overview.StatsOff || !wait.Sleep(ctx, DefaultObserve-time.Since(began)) {
		return nil, first, nil
	}
	second, err := client.Snapshot(ctx)
	if err != nil && ctx.Err() != nil {
		return nil, first, nil
	}
	return first, second, err
}

// addHistoryOf asks for the past statistics of one queue, which tell a stuck consumer or a slow loop from normal work.
func addHistoryOf(ctx context.Context, client *management.Client, f *doctor.Facts, queue doctor.Head) {
	for _, path := range historyPathsOf(f, queue) {
		var err error
		if f.Past[path], err = client.Past(ctx, path); err != nil {
			f.Blind = append(f.Blind, fmt.Sprintf("queue %q: how long this has lasted: %v", queue.Queue, err))
			break
		}
	}
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		switch {
		case q.Name == queue.Queue && mayRequeue(f, q):
			addRequeueLoop(ctx, client, f, q)
		case q.Messages > 0 && delaysMessagesOf(f, q, queue.Queue): // a loop there shows only if its messages are read
			f.Blind = append(f.Blind, fmt.Sprintf("queue %q: whether the messages in %q go round without end: holdfast doctor reads them", queue.Queue, q.Name))
		}
	}
}

// historyPathsOf returns the API paths of the history that is worth fetching for one queue and its consumers' channels.
// It picks them from [doctor.Facts.Open], which lists the queues and channels for which two snapshots are inconclusive.
func historyPathsOf(f *doctor.Facts, queue doctor.Head) []string {
	belongsToQueue := map[string]bool{management.PathOfQueue(queue.VHost, queue.Queue): true}
	for _, c := range f.RabbitMQ.Consumers {
		if c.Queue == queue.Queue {
			belongsToQueue[management.PathOfChannel(c.Channel)] = true
		}
	}
	return slices.DeleteFunc(f.Open(), func(path string) bool { return !belongsToQueue[path] })
}

// delaysMessagesOf reports whether q is a delay queue that gets the dead letters of source.
func delaysMessagesOf(f *doctor.Facts, q *management.Queue, source string) bool {
	return f.RoleOf(q) == doctor.RoleWaiting && slices.Contains(f.DeadLetterSources(q.VHost, q.Name), source)
}
