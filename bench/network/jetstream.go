package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

const stream = "ORDERS"

func compareJetStream(roundTrip time.Duration) measurement {
	return func(b *testbed) ([]figure.Row, error) {
		s, err := newJetStream(b)
		if err != nil {
			return nil, err
		}
		r, err := contest{testbed: b, title: "JetStream", server: s, roundTrip: roundTrip}.
			run(holdfastOnDefaults, natsConsume(), holdfastTuned, natsConsume(jetstream.PullMaxMessages(tunedPrefetch)))
		if err != nil {
			return nil, err
		}
		return []figure.Row{
			r.row(onDefaults, "Holdfast / nats.go's `Consume`", 0, 1),
			r.row(tuned, "Holdfast / `Consume`, both with a prefetch of 1,000", 2, 3),
			r.noise(),
		}, nil
	}
}

func natsConsume(options ...jetstream.PullConsumeOpt) consumer {
	return func(ctx context.Context, c *contestant) error {
		js, err := connectJetStream(c.url)
		if err != nil {
			return err
		}
		defer js.Conn().Close()
		durable, err := js.Consumer(ctx, stream, strings.TrimPrefix(c.queue, stream+"/"))
		if err != nil {
			return err
		}
		running, err := durable.Consume(func(m jetstream.Msg) {
			c.handle()
			_ = m.Ack() // without acks the server stops delivering, and the case fails
		}, options...)
		if err != nil {
			return err
		}
		defer running.Stop()
		<-ctx.Done()
		return nil
	}
}

func connectJetStream(url string) (jetstream.JetStream, error) {
	conn, err := nats.Connect(url)
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn)
}

// serveNATS writes its URL to a file in dir.
func serveNATS(ctx context.Context, dir string) error {
	s, err := embedded.Start(filepath.Join(dir, "nats"), embedded.Options{Listen: "127.0.0.1:0", NoSync: true}) // as NATS runs by default
	if err != nil {
		return err
	}
	err = os.WriteFile(filepath.Join(dir, "url"), []byte(s.Login()), 0o600)
	if err == nil {
		<-ctx.Done()
	}
	return errors.Join(err, s.Close())
}

// jetStreamServer has one stream, which all its queues read.
type jetStreamServer struct {
	ctx       context.Context
	address   string
	js        jetstream.JetStream
	published int
}

func newJetStream(b *testbed) (server, error) {
	s, err := startJetStream(b)
	if err != nil {
		return nil, err
	}
	_, err = s.js.CreateStream(b.ctx, jetstream.StreamConfig{Name: stream})
	return s, err
}

// startJetStream starts a process, so that the server shares no scheduler and no heap with its clients.
func startJetStream(b *testbed) (*jetStreamServer, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b.background(func(ctx context.Context) error {
		_, err := output(process(ctx, b.dir, nil, self, "-nats", b.dir))
		return err
	})
	s := &jetStreamServer{ctx: b.ctx}
	err = b.await("NATS", func() bool {
		url, _ := os.ReadFile(filepath.Join(b.dir, "url")) // it may not be there yet
		s.address = string(url)
		return s.address != ""
	})
	if err != nil {
		return nil, err
	}
	if s.js, err = connectJetStream(s.address); err != nil {
		return nil, err
	}
	b.cleanup(s.js.Conn().Close)
	return s, nil
}

func (s *jetStreamServer) url() string { return s.address }

func (s *jetStreamServer) newQueue() (string, error) {
	name := uniqueName()
	_, err := s.js.CreateConsumer(s.ctx, stream, jetstream.ConsumerConfig{Durable: name})
	return stream + "/" + name, err
}

func (s *jetStreamServer) fill(_ string, total int) error {
	for s.published < total {
		for range min(total-s.published, 2000) - 1 {
			if err := s.js.Conn().Publish(stream, smallBody); err != nil {
				return err
			}
		}
		ack, err := s.js.Publish(s.ctx, stream, smallBody)
		if err != nil {
			return err
		}
		s.published = int(ack.Sequence)
	}
	return nil
}
