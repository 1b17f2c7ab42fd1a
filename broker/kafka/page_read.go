package kafka

// This file reads the pages that a group's commits point to, for a new owner and for operators.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// pagedKeysOf returns the keys in the pages of a commit. It fails with errPageMissing only if a page is really gone.
func (l logReader) pagedKeysOf(ctx context.Context, c pagedCommit) (map[uint64]*pagedKey, error) {
	logs, err := l.list(ctx, c.topic)
	if errors.Is(err, broker.ErrMissing) || err == nil && len(logs) == 0 {
		return nil, errPageMissing
	}
	if err != nil {
		return nil, err
	}
	log := logs[replayPartition]
	log.fetchBytes = minFetchBytes
	return readPages(c.newest, func(offset int64) ([]byte, error) {
		if offset >= log.to { // ask again, because a new leader can lag for a moment
			if log, err = l.awaitOffset(ctx, log, offset); log == nil {
				return nil, err
			}
		}
		fetched, err := l.fetchPage(ctx, log, offset)
		if err != nil || len(fetched.records) == 0 || fetched.records[0].Offset != offset {
			return nil, err
		}
		content, _ := lastHeader(fetched.records[0].Headers, headerPage)
		return content, nil
	})
}

// awaitOffset lists a partition again until it reaches an offset. It returns nil if that does not happen soon.
func (l logReader) awaitOffset(ctx context.Context, log *partitionLog, offset int64) (*partitionLog, error) {
	const tries = 5
	for try := range tries {
		if !wait.Sleep(ctx, backoff(try)) {
			return nil, ctx.Err()
		}
		logs, err := l.list(ctx, log.topic)
		if err != nil {
			return nil, err
		}
		if p := logs[log.partition]; offset < p.to {
			p.fetchBytes = log.fetchBytes
			return p, nil
		}
	}
	return nil, nil //nolint:nilnil // the log ends before it
}

// pagedLedgers has the whole ledgers of a group's partitions with pages.
type pagedLedgers struct {
	whole map[partitionID]ledger

	// unreadable says why the others are not there. All records from their committed offsets on then count as waiting.
	unreadable map[partitionID]error
}

// pagedLedgersOf reads the pages of all commits that have any.
func (l logReader) pagedLedgersOf(ctx context.Context, commits kadm.OffsetResponses) (pagedLedgers, error) {
	all := pagedLedgers{map[partitionID]ledger{}, map[partitionID]error{}}
	for topic, partitions := range commits {
		for index, commit := range partitions {
			c, isPaged := decodePagedCommit(commit.At, commit.Metadata)
			if !isPaged {
				continue
			}
			switch keys, err := l.pagedKeysOf(ctx, c); {
			case err == nil:
				all.whole[partitionID{topic, index}] = c.whole(keys)
			case isAny(err, errPageMissing, broker.ErrPermission):
				all.unreadable[partitionID{topic, index}] = err
			default:
				return all, err
			}
		}
	}
	return all, nil
}

// describeUnreadable says for people which pages of these topics are missing, and which this user may not read.
func (l pagedLedgers) describeUnreadable(topics []string) (missing, denied []string) {
	for id, err := range l.unreadable {
		switch name := fmt.Sprintf("partition %d of topic %s", id.index, id.topic); {
		case !slices.Contains(topics, id.topic):
		case errors.Is(err, errPageMissing):
			missing = append(missing, fmt.Sprintf("%s: %v, so its next consumer repeats all records from the group's offset on, and they count as waiting", name, err))
		default:
			denied = append(denied, fmt.Sprintf("%s: its ledger cannot be read, so finished records count as waiting: %v", name, err))
		}
	}
	slices.Sort(missing)
	slices.Sort(denied)
	return missing, denied
}
