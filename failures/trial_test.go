package failures

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

func TestATrialCountsAMessageInDoubtOnce(t *testing.T) {
	p := &planRecord{Plan: Plan{ID: 1, Request: Request{Kind: Replay}, Progress: Progress{Fates: map[State]int64{}}}}
	doubtful, in := planItem{seq: 1, mark: InDoubt}, &tx{Tx: &failuredb.Tx{}}
	p.recordSendFailure(in, doubtful, broker.ErrRefused)
	p.recordSendFailure(in, doubtful, broker.ErrRefused) // its batch was sent again
	p.countTransition(messageState{stateBucket: stateBucket{state: Waiting}, seq: 1}, Done, in.Now)
	if r := p.Trial; r.Sent != 1 || r.Heard != 1 || r.Failed != 1 || p.Fates[Done] != 1 {
		t.Errorf("after two refusals and news of the first copy, the trial is %+v and the fates are %v", r, p.Fates)
	}
}
