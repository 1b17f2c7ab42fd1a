package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

func (p *planView) refresh(ctx context.Context) error {
	plan, err := p.Plans.Get(ctx, p.plan.ID)
	if err != nil {
		return err
	}
	p.plan = plan
	p.status, err = p.Status(ctx)
	return err
}

// tick refreshes the plan a moment later.
func (p *planView) tick(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(250 * time.Millisecond):
		return p.refresh(ctx)
	}
}

// started carries out a discard, which needs neither a broker nor a server, and reports.
func (p *planView) started(ctx context.Context, watch time.Duration) error {
	if p.plan.Kind == failures.Discard {
		server, err := failures.NewServer(p.Store, failures.ServerConfig{})
		if err == nil {
			err = server.Carry(ctx, p.plan.ID)
		}
		if err != nil {
			return errors.Join(err, fmt.Errorf("holdfast serve will finish the discard. To take it back: %s", p.verb("undo")))
		}
	}
	return p.report(ctx, watch)
}

// report shows the plan. With watch, it follows the plan first, and returns what it came to.
func (p *planView) report(ctx context.Context, watch time.Duration) error {
	err := p.refresh(ctx)
	if err == nil && watch > 0 && p.moving() {
		if err = p.watch(ctx, watch); err != nil {
			err = errors.Join(err, fmt.Errorf("stopped watching, which does not stop the plan: %s", p.verb("show")))
		}
	}
	if err == nil {
		err = p.show(ctx)
	}
	if err != nil {
		return err
	}
	if p.advise(); watch > 0 {
		return p.verdict(ctx)
	}
	return nil
}

// moving reports whether the plan will change without a person.
func (p *planView) moving() bool {
	return p.plan.Stage.Active() || p.plan.Stage == failures.Finished && p.plan.Awaited() > 0 || p.plan.Unconfirmed > 0 && p.status.Served
}

func (p *planView) watch(ctx context.Context, patience time.Duration) error {
	p.say("watching plan %d; Ctrl-C only stops the watching", p.plan.ID)
	line := p.newProgress("", 0)
	defer line.clear()
	var counts, told string
	var moved, said time.Time
	for p.moving() {
		// A trial that counts down its silence ends by itself.
		counting := p.status.Served && p.plan.Stage == failures.Trying && !p.plan.Trial.QuietAt.IsZero()
		if text := progressText(&p.plan); text != counts || counting {
			counts, moved = text, time.Now()
		}
		if time.Since(moved) > patience {
			break
		}
		stage := stageText(&p.plan)
		if !p.status.Served {
			stage = "waits, because no holdfast serve runs on this store"
		}
		line.draw(func(time.Time) string { return printable(counts + "; " + stage) })
		if !p.StderrTerminal && stage != told && time.Since(said) > time.Second {
			p.say("%s; %s", counts, stage)
			told, said = stage, time.Now()
		}
		if err := p.tick(ctx); err != nil {
			return err
		}
	}
	return nil
}

// verdict has the exit code of replay --wait.
func (p *planView) verdict(ctx context.Context) error {
	plan := &p.plan
	ends := map[triage.End]int{triage.EndUnknown: int(plan.Awaited() + plan.Fates[failures.NoNews])}
	other, err := p.failedOtherwise(ctx)
	if err != nil {
		return err
	}
	ends[triage.EndOther], ends[triage.EndSame] = other, -other
	for state, n := range plan.Fates {
		if p.failed(state) {
			ends[triage.EndSame] += int(n)
		}
	}
	var undone error
	switch {
	case plan.Stage != failures.Finished && plan.ToGo() == 0:
		undone = incomplete(fmt.Sprintf("plan %d has not finished", plan.ID))
	case plan.Stage != failures.Finished:
		undone = incomplete(fmt.Sprintf("plan %d has not reached %s", plan.ID, english.Amount(plan.ToGo(), "message")))
	case len(plan.Refused)+len(plan.Skipped) > 0 || plan.InDoubt > 0:
		undone = incomplete("some messages were refused, were not sent, or are in doubt")
	}
	return endsError(ends, undone)
}

// failed counts a copy that is still on its ladder only if the plan has stopped for it.
func (p *planView) failed(s failures.State) bool {
	return s == failures.FailedAgain || s == failures.Retrying && p.plan.Stage == failures.Stopped
}

// failedOtherwise counts the copies whose error has another cause than that of their original.
func (p *planView) failedOtherwise(ctx context.Context) (n int, err error) {
	for page := (failures.Paging{Size: 1000}); ; {
		items, err := p.Plans.Items(ctx, p.plan.ID, true, page)
		if err != nil {
			return 0, err
		}
		numbers, causes := []int64{0}, map[int64]string{} // without any number, a filter selects all
		for _, i := range items.Items {
			if i.ChangedBy == i.Plan && p.failed(i.State) && i.Note != "" {
				numbers, causes[i.Number] = append(numbers, i.Number), broker.Fingerprint(i.Note)
			}
		}
		err = p.eachSummary(ctx, byNumber(numbers...).And("state", "all"), func(m failures.Summary) {
			if broker.Fingerprint(m.Error) != causes[m.Number] {
				n++
			}
		})
		if page.From = items.Next; err != nil || page.From == 0 {
			return n, err
		}
	}
}
