//go:build servers

package kafka

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/kafka"
)

const workerQueue, workerURL, workerStrict = "KAFKA_TEST_QUEUE", "KAFKA_TEST_URL", "KAFKA_TEST_STRICT"

// workerStuck selects runStuckWorker.
const workerStuck = "KAFKA_TEST_STUCK"

// runWorker is a process that prints each body, and that the body "killer" kills. It is a static member with a session
// timeout that no test could wait for.
func runWorker() {
	ctx := context.Background()
	b, err := kafka.Open(ctx, kafka.Config{URL: os.Getenv(workerURL), InstanceID: "worker-0", SessionTimeout: 20 * time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	if mode := os.Getenv(workerStuck); mode != "" {
		runStuckWorker(b, mode == "fixed")
		return
	}
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: os.Getenv(workerQueue), Concurrency: 4, StrictOrder: os.Getenv(workerStrict) == "true",
		Handler: func(_ context.Context, m *holdfast.Message) error {
			if fmt.Println(string(m.Body)); string(m.Body) == "killer" {
				self, _ := os.FindProcess(os.Getpid())
				_ = self.Kill()
				select {}
			}
			return nil
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(c.Run(ctx))
}

// runStuckWorker holds the records of the keys "stuck…" unless it is fixed, and prints each body that succeeds. SIGTERM
// stops it.
func runStuckWorker(b *kafka.Broker, isFixed bool) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var fixed atomic.Bool
	fixed.Store(isFixed)
	handle := holdStuck(&fixed, holdfast.Hold(errFail))
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: os.Getenv(workerQueue), Concurrency: 8, Policy: holdfast.Policy{Hold: time.Hour}, Observer: holdfast.Observers(),
		Handler: func(ctx context.Context, m *holdfast.Message) error {
			err := handle(ctx, m)
			if err == nil {
				fmt.Println(string(m.Body))
			}
			return err
		},
	})
	if err == nil {
		err = c.Run(ctx)
	}
	if err != nil {
		log.Print(err)
	}
}
