package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/bench/host"
)

const maxExtraMiB = 60

var (
	pythonPackage = packageContest{language: "Python", interpreter: python, extension: ".py", peer: "FastStream", publisher: "aio-pika", target: 1}
	nodePackage   = packageContest{language: "Node", interpreter: "node", extension: ".js", peer: "amqplib", publisher: "amqplib", target: 0.9}
)

var packageCases = []benchCase{
	{"python", pythonPackage.measure},
	{"python-middleware", pythonPackage.measureMiddleware},
	{"python-publish-64", pythonPackage.publishing(64)},
	{"python-publish-1", pythonPackage.publishing(1)},
	{"node", nodePackage.measure},
	{"node-middleware", nodePackage.measureMiddleware},
	{"node-publish-64", nodePackage.publishing(64)},
	{"node-publish-1", nodePackage.publishing(1)},
}

// packageContest compares the programs of a folder in services.
type packageContest struct {
	language, interpreter, extension string
	peer, publisher                  string // the other libraries
	target                           float64

	dir, binary, sources string // set by prepare
}

func (p packageContest) prepare(b *testbed) (packageContest, contest, error) {
	var buildErr, installErr, pathErr error
	p.binary, buildErr = b.holdfast()
	p.dir, installErr = b.install("bench/network/services", strings.ToLower(p.language))
	p.sources, pathErr = filepath.Abs("../../packages")
	server, serverErr := newVirtualHost(b)
	return p, contest{testbed: b, title: p.language, server: server, roundTrip: near, processes: true}, errors.Join(buildErr, installErr, pathErr, serverErr)
}

// program stores its process id in pid, unless that is nil.
func (p packageContest) program(name string, pid *atomic.Int64, env ...string) consumer {
	return func(ctx context.Context, c *contestant) error {
		cmd := process(ctx, p.dir, append([]string{
			"AMQP_URL=" + c.url, "QUEUE=" + c.queue, "COUNTER=" + c.counter.Name(),
			"HOLDFAST_BINARY=" + p.binary, "PYTHONPATH=" + p.sources + "/python", "NODE_PACKAGE=" + p.sources + "/node",
		}, env...), p.interpreter, strings.ReplaceAll(strings.ToLower(name), "-", "_")+p.extension)
		cmd.Stderr = os.Stderr
		if err := cmd.Start(); err != nil {
			return err
		}
		if pid != nil {
			pid.Store(int64(cmd.Process.Pid))
		}
		return cmd.Wait()
	}
}

func (p packageContest) publishing(atOnce int) func(*testbed) ([]figure.Row, error) {
	return func(b *testbed) ([]figure.Row, error) {
		p, t, err := p.prepare(b)
		if err != nil {
			return nil, err
		}
		t.publishes = true
		t.title += ", confirmed publishing, " + strconv.Itoa(atOnce) + " at a time"
		env := "AT_ONCE=" + strconv.Itoa(atOnce)
		r, err := t.run(p.program("publish_holdfast", nil, env), p.program("publish_"+p.publisher, nil, env))
		if err != nil {
			return nil, err
		}
		return []figure.Row{r.row(onDefaults, "holdfast-mq / "+p.publisher, 0, 1), r.noise()}, nil
	}
}

func (p packageContest) measureMiddleware(b *testbed) ([]figure.Row, error) {
	p, t, err := p.prepare(b)
	if err != nil {
		return nil, err
	}
	without := p
	name := "with / without"
	if *earlier != "" {
		without.binary = filepath.Join(*earlier, "bin", "holdfast")
		without.sources = filepath.Join(*earlier, "packages")
		name = "with / an earlier release without"
	}
	t.title += ", one middleware"
	r, err := t.run(p.program("with_middleware", nil), without.program("with_holdfast", nil))
	if err != nil {
		return nil, err
	}
	return []figure.Row{r.row(onDefaults, name, 0, 1), r.noise()}, nil
}

func (p packageContest) measure(b *testbed) ([]figure.Row, error) {
	p, t, err := p.prepare(b)
	if err != nil {
		return nil, err
	}
	var ourPID, peerPID atomic.Int64
	r, err := t.run(p.program("with_holdfast", &ourPID), p.program("with_"+p.peer, &peerPID))
	if err != nil {
		return nil, err
	}
	childPID, childErr := childOf(int(ourPID.Load()))
	ours, ourErr := memoryOf(int(ourPID.Load()), childPID)
	peer, peerErr := memoryOf(int(peerPID.Load()))
	return []figure.Row{
		r.row(onDefaults, "holdfast-mq / "+p.peer, 0, 1).Least(p.target),
		figure.Once(p.language+": peak memory of the program and the sidecar / that of "+p.peer, "MiB", ours.peak, peer.peak).In(onDefaults),
		figure.Once(p.language+": their memory for data alone, at the end / that of "+p.peer, "MiB", ours.data, peer.data).In(onDefaults),
		figure.Once(p.language+": peak memory beyond that of "+p.peer+" / the target", "MiB", ours.peak-peer.peak, maxExtraMiB).Most(1).In(onDefaults),
		r.noise(),
	}, errors.Join(childErr, ourErr, peerErr)
}

func childOf(pid int) (int, error) {
	text, err := output(exec.Command("pgrep", "-P", strconv.Itoa(pid)))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
}

// memoryUse is in MiB.
type memoryUse struct {
	peak float64 // the most that was ever resident, with program code
	data float64 // what heaps and stacks hold now
}

// memoryOf adds up the memory of some processes. It reads the data directly, and not as the peak less the program code,
// because the kernel may have dropped some code since the peak, which would then count as data.
func memoryOf(pids ...int) (sum memoryUse, _ error) {
	for _, pid := range pids {
		peak, peakErr := host.PeakResident(pid)
		data, dataErr := host.ResidentData(pid)
		if err := errors.Join(peakErr, dataErr); err != nil {
			return sum, err
		}
		sum.peak += peak / 1024
		sum.data += data / 1024
	}
	return sum, nil
}
