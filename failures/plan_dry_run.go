package failures

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const dryRunOperation = "making a dry run"

// DryRun says what a plan would do now.
type DryRun struct {
	// Moved is how many messages it would replay or discard. It is 0 if Refusal says why it would stop at its start.
	Moved   int64  `json:"moved"`
	Refusal string `json:"refusal,omitempty"`

	// These are as in [Preview]. Refused includes the messages that a plan skips when it runs.
	Refused   map[string]int64 `json:"refused,omitempty"`
	Taken     map[int64]int64  `json:"taken,omitempty"`
	Beyond    int64            `json:"beyond,omitempty"`
	Unchecked triage.Unchecked `json:"unchecked,omitzero"`

	// These are as in a [Plan]. Moved includes the Total of Held.
	Groups   map[string]int64 `json:"groups,omitempty"`
	Held     HeldPart         `json:"held,omitzero"`
	Wrappers int64            `json:"wrappers,omitempty"`

	FirstBody FirstBody `json:"first_body,omitzero"`

	Warnings []string `json:"warnings,omitempty"`

	// These are as from [Plans.Sample] and [Plans.SampleDiff].
	Sample     []Summary `json:"sample"`
	Difference []string  `json:"difference"`
}

// DryRunBroker is the part of a [Broker] that a dry run needs.
type DryRunBroker struct {
	Name   string
	Driver broker.Sifter
	Rules  func(ctx context.Context, queue string) QueueRules
}

// DryRun selects and checks messages as a plan does, but stores no plan and sends nothing. It warns of each queue whose broker it
// was not given, because it cannot check that.
func (ps Plans) DryRun(ctx context.Context, r Request, brokers ...DryRunBroker) (DryRun, error) {
	pb, err := ps.builderFor(ctx, r, Act{})
	if err != nil {
		return DryRun{}, err
	}
	pb.ID = -1 // no message names it as its plan
	d := &dryRun{builder: pb, storedBytes: map[int]int64{}, missing: map[int]bool{}}
	d.publisher = &batchPublisher{
		actionBuilder: pb.actionBuilder, sender: storeSender{}, db: ps.db, brokers: map[string]*Broker{}, checkers: map[string]*moves.Checker{},
		dryWarn: func(r Risk) { d.warn(r.Text()) },
	}
	for _, b := range brokers {
		d.publisher.brokers[b.Name] = &Broker{Name: b.Name, Driver: scanOnlyDriver{Sifter: b.Driver}, Rules: b.Rules}
	}
	pb.dry = d
	if err := pb.build(ctx, Act{}); err != nil {
		return DryRun{}, err
	}
	if err := ps.db.read(ctx, dryRunOperation, d.addHeld); err != nil {
		return DryRun{}, err
	}
	pb.noteMixedOrigins()
	if r.Kind == Replay {
		d.checkTargets(ctx)
	}
	err = ps.db.read(ctx, dryRunOperation, d.describe)
	return d.result, err
}

// dryRun takes the items of a [planBuilder] straight to the checks of a [batchPublisher].
type dryRun struct {
	builder     *planBuilder
	publisher   *batchPublisher
	sample      []planItem
	storedBytes map[int]int64 // by target
	missing     map[int]bool  // by target
	result      DryRun
}

func (d *dryRun) warn(text string) {
	if !slices.Contains(d.result.Warnings, text) {
		d.result.Warnings = append(d.result.Warnings, text)
	}
}

func (d *dryRun) addBatch(ctx context.Context, parsed []*parsedMessage) error {
	var items []planItem
	err := d.builder.db.read(ctx, dryRunOperation, func(t *tx) error {
		items = slices.DeleteFunc(d.builder.choose(t, parsed), func(it planItem) bool { return it.mark == Refused })
		return nil
	})
	if err != nil || len(items) == 0 {
		return err
	}
	d.sample = append(d.sample, items[:min(len(items), Samples-len(d.sample))]...)
	d.result.Moved += int64(len(items))
	if d.builder.Kind != Replay {
		return nil
	}
	return d.checkMessages(ctx, items)
}

func (d *dryRun) addHeld(t *tx) error {
	d.builder.addHeld(t)
	d.result.Moved += d.builder.Held.Total
	return nil
}

func (d *dryRun) checkMessages(ctx context.Context, items []planItem) error {
	messages, err := d.publisher.load(ctx, items)
	if err != nil {
		return err
	}
	for _, it := range items {
		d.storedBytes[it.target] += int64(it.storedBytes)
		name := d.builder.Targets[it.target].Broker
		m, there := messages[it.seq]
		if !there || d.publisher.brokers[name] == nil {
			continue
		}
		_, _, err := d.publisher.checkedAction(ctx, name, m, m.Stored)
		if err == nil {
			err = d.checkExists(ctx, it.target)
		}
		if why, refused := errors.AsType[refusal](err); refused {
			d.result.Moved--
			countText(&d.builder.Refused, sanitize(why.Error(), maxLine))
		} else if err != nil { // a plan would wait for it
			d.warn(sanitize(err.Error(), maxLine))
			delete(d.publisher.brokers, name)
		}
	}
	return nil
}

// checkExists refuses what a plan would only learn from its first copy.
func (d *dryRun) checkExists(ctx context.Context, i int) error {
	target := d.builder.Targets[i]
	if _, asked := d.missing[i]; !asked {
		_, err := d.publisher.brokers[target.Broker].unwrapped().Depth(ctx, target.Queue)
		d.missing[i] = errors.Is(err, broker.ErrMissing)
	}
	if d.missing[i] {
		return refusal(queues.UnknownQueue.Refusef("queue %s does not exist", target.Queue))
	}
	return nil
}

func (d *dryRun) checkTargets(ctx context.Context) {
	p := d.builder
	for i, target := range p.Targets {
		if b := d.publisher.brokers[target.Broker]; b != nil {
			target.Seen, _ = b.pollQueue(ctx, target.Queue) // Trouble has the error
			target.Seen.At = p.MadeAt
		} else {
			d.warn(fmt.Sprintf("queue %s was not checked, because this dry run cannot reach the broker %s: a plan may refuse more", target.Queue, target.Broker))
		}
		if target.Seen.Rules.CountsHeaders {
			target.Bytes = d.storedBytes[i]
		}
		d.result.Warnings = append(d.result.Warnings, p.targetWarnings(target, p.MadeAt)...)
		for _, r := range p.risksAt(target, target.Count) {
			if r.Level == queues.Refuse && d.result.Refusal == "" {
				d.result.Refusal = r.String()
				d.result.Moved = 0
			} else if r.Level > queues.Info && !r.OfMessage {
				d.warn(r.String())
			}
		}
	}
}

func (d *dryRun) describe(t *tx) error {
	p := d.builder
	d.result.Warnings = slices.Concat(p.wrapperWarnings(), p.earlierEditWarnings(), d.result.Warnings)
	d.result.Groups = p.Groups
	d.result.Held = p.Held
	d.result.Wrappers = p.Wrappers
	d.result.FirstBody = p.firstBody(t, d.sample)
	d.result.Warnings = append(d.result.Warnings, d.result.FirstBody.Warnings(p.Wrappers)...)
	d.result.Refused = p.Refused
	d.result.Taken = p.Taken
	d.result.Beyond = p.Beyond
	d.result.Unchecked = p.Unchecked
	d.result.Difference = p.diffOf(t, d.sample)
	var seqs []int64
	for _, it := range d.sample {
		seqs = append(seqs, it.seq)
	}
	s, err := newSearch(t, "state:all")
	if err == nil {
		d.result.Sample = append([]Summary{}, s.summaries(t, seqs)...)
	}
	return err
}
