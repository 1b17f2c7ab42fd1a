package main

import (
	"context"
	"encoding/binary"
	"os"
	"os/exec"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/bench/host"
)

const (
	python        = "venv/bin/python"
	largeMessages = 400
)

// counterFile is where a Python handler counts its calls. It maps the file, so a call costs no system call.
type counterFile struct{ *os.File }

func (b *testbed) newCounterFile() (*counterFile, error) {
	file, err := os.CreateTemp(b.dir, "counter")
	if err != nil {
		return nil, err
	}
	b.cleanup(func() { _ = file.Close() })
	return &counterFile{file}, file.Truncate(8)
}

func (f *counterFile) read() int {
	var count [8]byte
	if f != nil {
		_, _ = f.ReadAt(count[:], 0) // a count that stays 0 fails the case
	}
	return int(binary.NativeEndian.Uint64(count[:]))
}

// pythonService runs the programs of bench/sidecar/services.
type pythonService struct {
	*virtualHost
	dir, holdfast string
}

func newPythonService(b *testbed) (s pythonService, err error) {
	if s.holdfast, err = b.holdfast(); err != nil {
		return s, err
	}
	if s.dir, err = b.python(); err != nil {
		return s, err
	}
	s.virtualHost, err = newVirtualHost(b)
	return s, err
}

func (s pythonService) command(ctx context.Context, c *contestant, args ...string) *exec.Cmd {
	return process(ctx, s.dir, []string{"AMQP_URL=" + c.url, "QUEUE=" + c.queue, "COUNTER=" + c.counter.Name()}, args...)
}

func (s pythonService) sidecar(ctx context.Context, c *contestant) *exec.Cmd {
	return s.command(ctx, c, s.holdfast, "consume", "--queue", c.queue, "--worker", "--exec", python+" worker.py")
}

func (s pythonService) worker(ctx context.Context, c *contestant) error {
	_, err := output(s.sidecar(ctx, c))
	return err
}

func (s pythonService) pika(ctx context.Context, c *contestant) error {
	_, err := output(s.command(ctx, c, python, "with_pika.py"))
	return err
}

func compareWorker(roundTrip time.Duration) measurement {
	return func(b *testbed) ([]figure.Row, error) {
		s, err := newPythonService(b)
		if err != nil {
			return nil, err
		}
		r, err := contest{testbed: b, title: "Python on RabbitMQ", server: s, roundTrip: roundTrip, processes: true}.run(s.worker, s.pika)
		if err != nil {
			return nil, err
		}
		return []figure.Row{r.row(onDefaults, "a worker behind the sidecar / pika with a prefetch of 100", 0, 1), r.noise()}, nil
	}
}

// measureMemory gives the sidecar a worker that is slower than the broker, so that its prefetch fills.
func measureMemory(b *testbed) ([]figure.Row, error) {
	s, err := newPythonService(b)
	if err != nil {
		return nil, err
	}
	s.body = jsonBody(1_000_000)
	s.arguments = nil // a quorum queue would keep the bodies in the broker's memory
	c, err := contest{testbed: b, server: s, roundTrip: near, processes: true}.newContestant(nil)
	if err != nil {
		return nil, err
	}
	if err := s.fill(c.queue, largeMessages); err != nil {
		return nil, err
	}
	cmd := s.sidecar(b.ctx, c)
	cmd.Env = append(cmd.Env, "GOMEMLIMIT=256MiB", "WORK_SECONDS=0.01") // the limit is the chart's
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	b.background(func(ctx context.Context) error {
		defer context.AfterFunc(ctx, func() { _ = cmd.Cancel() })()
		return cmd.Wait()
	})
	if err := b.await("the large messages", func() bool { return c.handled() >= largeMessages*3/4 }); err != nil {
		return nil, err
	}
	peak, err := host.PeakResident(cmd.Process.Pid)
	if err != nil {
		return nil, err
	}
	return []figure.Row{figure.Once("the sidecar's peak memory with a backlog of 1 MB bodies / the target", "MiB", peak/1024, 128).Most(1).In(onDefaults)}, nil
}
