package gcppubsub

import (
	"testing"

	"github.com/holdfast-mq/holdfast/test/onebug"
)

func TestSpellings(t *testing.T) {
	t.Parallel()
	onebug.RunSpellings(t, func(t *testing.T) (onebug.Queue, []string) {
		q := newBuggyQueue(t)
		return q, []string{"orders/" + q.Source, subName(q.Source)} // the topic has the subscription's id
	})
}
