// Record stages incidents and healthy queues on RabbitMQ, Kafka and JetStream, and writes their samples to a folder.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/test/support/recordings"
)

const (
	polls        = 17
	pollInterval = 15 * time.Second

	// faultAfter is how long each service works before its fault begins.
	faultAfter = 40 * time.Second
)

// stage is one broker with its queues.
type stage struct {
	name   string
	config app.Config
	driver app.Broker
	queues map[string]string // by the name of their recording
	began  time.Time
}

func (s *stage) isBroken() bool { return time.Since(s.began) > faultAfter }

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func get[T any](value T, err error) T {
	must(err)
	return value
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: record FOLDER")
	}
	var recording sync.WaitGroup
	for _, set := range []func(context.Context) *stage{onRabbitMQ, onKafka, onJetStream} {
		recording.Go(func() { set(context.Background()).record(context.Background(), os.Args[1]) })
	}
	recording.Wait()
}

func newStage(ctx context.Context, name string, config app.Config) *stage {
	config.Namespace = app.DefaultNamespace
	return &stage{name: name, config: config, driver: get(app.Open(ctx, config)), queues: map[string]string{}, began: time.Now()}
}

// every calls publish with a counter, for ever.
func every(interval time.Duration, publish func(n int)) {
	go func() {
		for n := 0; ; n++ {
			publish(n)
			time.Sleep(interval)
		}
	}()
}

// withHoldfast are the services that consume with Holdfast. keys is how many keys their messages have.
var withHoldfast = map[string]struct {
	interval time.Duration
	keys     int
	policy   holdfast.Policy
	handle   func(ctx context.Context, isBroken bool, key string) error
}{
	"holdfast-works": {interval: time.Second, keys: 20, handle: func(context.Context, bool, string) error { return nil }},
	"holdfast-times-out": {interval: 4 * time.Second, policy: holdfast.Policy{Timeout: 25 * time.Second}, handle: func(ctx context.Context, isBroken bool, _ string) error {
		if !isBroken {
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}},
	"holdfast-fails-into-long-backoff": {interval: 2 * time.Second, keys: 8, policy: longBackoff, handle: func(_ context.Context, isBroken bool, _ string) error {
		return failIf(isBroken)
	}},
	"holdfast-has-dead-endpoints": {interval: time.Second, keys: 20, policy: longBackoff, handle: func(_ context.Context, _ bool, key string) error {
		return failIf(key == "key-3" || key == "key-11")
	}},
}

var longBackoff = holdfast.Policy{Ladder: []time.Duration{5 * time.Second, 5 * time.Hour, 24 * time.Hour}}

func failIf(fails bool) error {
	if fails {
		return errors.New("it fails")
	}
	return nil
}

// consumeWithHoldfast starts those services. create makes a queue, and returns its name and how to publish to it.
func (s *stage) consumeWithHoldfast(ctx context.Context, create func(name string, interval time.Duration, keys int) string) {
	for name, service := range withHoldfast {
		consumer := get(holdfast.NewConsumer(get(app.Open(ctx, s.config)), holdfast.ConsumerConfig{
			Queue: create(name, service.interval, service.keys), Policy: service.policy, Observer: holdfast.Observers(),
			Handler: func(ctx context.Context, m *holdfast.Message) error {
				return service.handle(ctx, s.isBroken(), string(m.Body))
			},
		}))
		go func() { must(consumer.Run(ctx)) }()
	}
}

func (s *stage) record(ctx context.Context, folder string) {
	all, named := map[string]*recordings.Recording{}, app.NamedQueues{Driver: s.driver, Config: s.config}
	for name, queue := range s.queues {
		all[name], named.Names = &recordings.Recording{}, append(named.Names, queue)
	}
	vhost, facts := "", &doctor.Facts{}
	if s.config.Management != "" {
		vhost = app.VHostOf(s.config.URL)
	}
	for range polls {
		wait.Sleep(ctx, pollInterval)
		if vhost != "" {
			facts = get(app.Gather(ctx, app.GatherConfig{Management: s.config.Management, VHost: vhost, Before: facts.RabbitMQ}))
		}
		for name, queue := range s.queues {
			if judged := facts.Judgement(vhost, queue); judged != nil {
				all[name].Polls = recordings.Record(all[name].Polls, *judged.Watch.Last())
			} else if sample, err := queues.TakeSample(ctx, s.driver, queue); err == nil {
				sample.TakenAt = time.Now()
				all[name].Polls = recordings.Record(all[name].Polls, sample)
			}
		}
	}
	facts = get(named.Gather(ctx))
	for name, queue := range s.queues {
		for _, sample := range facts.Judgement(vhost, queue).Watch.Samples {
			all[name].Watch = recordings.Record(all[name].Watch, sample)
		}
		must(os.WriteFile(filepath.Join(folder, s.name+"-"+name+".json"), append(get(json.Marshal(all[name])), '\n'), 0o600))
	}
}
