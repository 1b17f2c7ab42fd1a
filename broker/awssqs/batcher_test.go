package awssqs

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestABatcherSendsEachOnceAndNoBatchTooLarge(t *testing.T) {
	t.Parallel()
	const n = 500
	var mu sync.Mutex
	seen := map[int]int{}
	var all sync.WaitGroup
	all.Add(n)
	b := &batcher[int]{
		sizeOf: func(i int) int { return i % 3 * maxMessage / 2 },
		send: func(batch []int) {
			mu.Lock()
			defer mu.Unlock()
			weight := 0
			for _, i := range batch {
				weight += i % 3 * maxMessage / 2
				seen[i]++
				all.Done()
			}
			if len(batch) > maxBatch || len(batch) > 1 && weight > maxMessage {
				t.Errorf("a batch of %d weighs %d", len(batch), weight)
			}
		},
	}
	for i := range n {
		go b.add(i)
	}
	all.Wait()
	mu.Lock()
	defer mu.Unlock()
	for i := range n {
		if seen[i] != 1 {
			t.Errorf("%d was sent %d times", i, seen[i])
		}
	}
}

func TestLingeringItemsWaitForAFullBatchAnUrgentItemOrTheirTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sent := make(chan int, 100)
		b := &batcher[int]{send: func(batch []int) { sent <- len(batch) }}
		want := func(sizes ...int) {
			t.Helper()
			synctest.Wait()
			var got []int
			for len(sent) > 0 {
				got = append(got, <-sent)
			}
			if !slices.Equal(got, sizes) {
				t.Fatalf("batches of %v, want %v", got, sizes)
			}
		}
		for i := range 63 {
			b.addLingering(i)
		}
		want(10, 10, 10, 10, 10, 10)
		b.add(0)
		want(4)
		for range 2 {
			b.addLingering(0)
			time.Sleep(maxLinger / 2)
			b.addLingering(0)
			want()
			time.Sleep(maxLinger / 2)
			want(2)
		}
	})
}
