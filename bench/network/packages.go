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

var packageCases = []benchCase{
	{"python", packageContest{language: "Python", interpreter: python, extension: ".py", peer: "FastStream", target: 1}.measure},
	{"node", packageContest{language: "Node", interpreter: "node", extension: ".js", peer: "amqplib", target: 0.9}.measure},
}

// packageContest compares the two programs of a folder in services.
type packageContest struct {
	language, interpreter, extension, peer string
	target                                 float64
}

func (p packageContest) measure(b *testbed) ([]figure.Row, error) {
	binary, buildErr := b.holdfast()
	dir, installErr := b.install("bench/network/services", strings.ToLower(p.language))
	sources, pathErr := filepath.Abs("../../packages")
	server, serverErr := newVirtualHost(b)
	if err := errors.Join(buildErr, installErr, pathErr, serverErr); err != nil {
		return nil, err
	}
	program := func(library string, pid *atomic.Int64) consumer {
		return func(ctx context.Context, c *contestant) error {
			cmd := process(ctx, dir, []string{
				"AMQP_URL=" + c.url, "QUEUE=" + c.queue, "COUNTER=" + c.counter.Name(),
				"HOLDFAST_BINARY=" + binary, "PYTHONPATH=" + sources + "/python", "NODE_PACKAGE=" + sources + "/node",
			}, p.interpreter, "with_"+strings.ToLower(library)+p.extension)
			cmd.Stderr = os.Stderr
			if err := cmd.Start(); err != nil {
				return err
			}
			pid.Store(int64(cmd.Process.Pid))
			return cmd.Wait()
		}
	}
	var ourPID, peerPID atomic.Int64
	r, err := contest{testbed: b, title: p.language, server: server, roundTrip: near, processes: true}.run(program("Holdfast", &ourPID), program(p.peer, &peerPID))
	if err != nil {
		return nil, err
	}
	childPID, childErr := childOf(int(ourPID.Load()))
	ours, ourErr := peakOf(int(ourPID.Load()), childPID)
	peer, peerErr := peakOf(int(peerPID.Load()))
	name := " / that of " + p.peer + " plus 60 MiB"
	return []figure.Row{
		r.row(onDefaults, "holdfast-mq / "+p.peer, 0, 1).Least(p.target),
		figure.Once(p.language+": peak memory of both processes"+name, "MiB", ours.all, peer.all+maxExtraMiB).Most(1).In(onDefaults).
			MeasuredLimit("the same without pages of files, on both sides,", ours.private/(peer.private+maxExtraMiB)),
		figure.Once(p.language+": that peak without pages of files / that of "+p.peer, "MiB", ours.private, peer.private).In(onDefaults),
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

// peakMemory is in MiB.
type peakMemory struct{ all, private float64 }

func peakOf(pids ...int) (sum peakMemory, _ error) {
	for _, pid := range pids {
		peak, peakErr := host.PeakResident(pid)
		files, filesErr := host.ResidentFiles(pid)
		if err := errors.Join(peakErr, filesErr); err != nil {
			return sum, err
		}
		sum.all += peak / 1024
		sum.private += (peak - files) / 1024
	}
	return sum, nil
}
