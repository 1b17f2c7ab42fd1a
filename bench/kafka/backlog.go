package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/bench/host"
)

const backlogPartitions = 100

// measureBacklog starts a sidecar, with the chart's memory limit, on far more gzipped JSON than it may buffer.
func measureBacklog(ctx context.Context, b *testbed) ([]figure.Row, error) {
	dir, err := os.MkdirTemp("", "holdfast-bench")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, "holdfast")
	if out, err := exec.CommandContext(ctx, "go", "build", "-C", "../..", "-o", binary, "./cmd/holdfast").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	topic, err := b.newGzippedTopic(ctx, 5**records)
	if err != nil {
		return nil, err
	}
	peak, err := b.sidecarPeak(ctx, binary, topic)
	return []figure.Row{figure.Once("sidecar's peak memory, a gzipped backlog in 100 partitions / the target", "MiB", peak, 160).Most(1)}, err
}

func (b *testbed) newGzippedTopic(ctx context.Context, records int) (string, error) {
	topic, err := b.newTopic(ctx, backlogPartitions, 0)
	if err != nil {
		return "", err
	}
	producer, err := b.newProducer(kgo.ProducerBatchCompression(kgo.GzipCompression()), kgo.ProducerBatchMaxBytes(128<<10), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return "", err
	}
	defer producer.Close()
	random := rand.New(rand.NewPCG(1, 1))
	var result kgo.FirstErrPromise
	for i := range records {
		body := fmt.Appendf(nil, `{"id":"%x","status":"placed"`, random.Uint64())
		for line := range 5 {
			body = fmt.Appendf(body, `,"line%d":{"sku":"A-%d","cents":%d,"currency":"EUR","warehouse":"north"}`, line, random.IntN(9999), random.IntN(9999))
		}
		r := &kgo.Record{Topic: topic, Partition: int32(i * backlogPartitions / records), Key: fmt.Append(nil, i), Value: append(body, '}')}
		producer.Produce(ctx, r, result.Promise())
	}
	return topic, result.Err()
}

// sidecarPeak returns the most MiB that were resident while a sidecar handled more records than its buffers hold.
func (b *testbed) sidecarPeak(ctx context.Context, binary, topic string) (peak float64, err error) {
	var handled atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handled.Add(1) }))
	defer service.Close()
	ctx, stop := context.WithTimeout(ctx, 5*time.Minute)
	defer stop()
	cmd := exec.CommandContext(ctx, binary, "consume", "--broker", "kafka://"+b.address+"?start=earliest", "--queue", topic+"/"+b.newName(), "--http", service.URL)
	cmd.Env = []string{"GOMEMLIMIT=256MiB"}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	for err == nil && handled.Load() < int64(*records/2) {
		var resident float64
		resident, err = host.Resident(cmd.Process.Pid)
		peak = max(peak, resident/(1<<10))
		time.Sleep(20 * time.Millisecond)
	}
	err = errors.Join(err, ctx.Err())
	stop()
	_ = cmd.Wait() // it was killed
	return peak, err
}
