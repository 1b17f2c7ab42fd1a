package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Config says what somebody wants to do, and where the facts come from.
type Config struct {
	// Move needs its Kind, and may have Paced, Expires, Ours and Accepted.
	Move queues.Move

	// Driver must not be wrapped, because its optional interfaces supply facts. Rules may be nil.
	Driver queues.Counter
	Rules  queues.RulesFunc

	// Describe says what a queue is from which messages are taken. If it is nil, they are known to have failed.
	// Otherwise Unrecorded reports whether a message has no record of a failure.
	Unrecorded func(*broker.Stored) bool
	Describe   func(ctx context.Context, queue string) queues.FailureQueue

	Secrets sensitive.Rule

	// Change returns what a replay sends in the place of a message, or why that stays. It may add to the stamp, and may be nil.
	Change func(*broker.Stored, broker.Action) (edited *broker.Message, refusal string)

	Redirected bool // a person has chosen the target
	ToOrigin   bool // the copies go by their exchange
	Stored     bool // the messages are in a failure store

	// Yes says that a person has agreed, or is asked before anything moves.
	Yes bool

	// DryRun turns the refusal of a whole move into a warning.
	DryRun bool

	// Warn gets each risk once that a person should know of, and that no error reports. It may be nil.
	Warn func(queues.Risk)
}

// Checker checks the messages of one command, request or plan. Use it from one goroutine.
type Checker struct {
	Config
	inspect queues.InspectFunc
	targets map[string]*target
	sources map[string]queues.FailureQueue
	origins queues.Origins
	gone    map[string]bool // by origin
	copies  *copyTracker
	began   time.Time
	room    queues.Room
	warned  map[warning]bool
	refusal queues.Code // of a whole dry run
	growth  int64       // see [Checker.Measure]

	counting bool // see [Checker.BeginCount]
}

// target is a queue, and the part of the move that goes there.
type target struct {
	queues.Target
	kind queues.Kind
	ours bool

	reachedOthers bool // a copy for it counts for every group of its topic

	expected, admitted int64
	seen, seenBytes    int64
	failures           failureWatch
}

type warning struct {
	code        queues.Code
	queue, text string
	refuses     bool
}

// RefusedError says that a move has not begun, or has stopped. Its risk has the level Refuse, or Ask.
type RefusedError struct{ queues.Risk }

func (e *RefusedError) Error() string { return e.Text() }

// New returns a checker that has asked the broker nothing yet.
func New(c Config) *Checker {
	c.Secrets = secretnames.Widen(context.Background(), c.Secrets, c.Driver) // Each lookup has a timeout.
	g := &Checker{Config: c, began: time.Now(), targets: map[string]*target{}, sources: map[string]queues.FailureQueue{}, warned: map[warning]bool{}}
	g.gone = map[string]bool{"": true}
	g.room = queues.Room{Driver: c.Driver, DryRun: c.DryRun, Predicts: c.DryRun}
	g.copies = newCopyTracker(g)
	if inspector, can := c.Driver.(queues.MessageInspector); can {
		g.inspect = inspector.InspectMessages()
	}
	return g
}

// Expect checks a move of n messages to a queue as a whole, with new facts. Call it before a person is asked.
func (g *Checker) Expect(ctx context.Context, queue string, n int) error {
	if n == 0 {
		return nil
	}
	_, stale := g.targets[queue]
	t, err := g.target(ctx, queue)
	if err == nil && stale {
		t.Target, err = g.gather(ctx, queue)
	}
	if err != nil {
		return err
	}
	t.expected = int64(n)
	t.admitted = 0
	t.failures = failureWatch{}
	return g.judgeMove(queues.Check(g.moveTo(t), queues.FailureQueue{}, t.Target))
}

// AddOrigin tells the checker that a message of source will go to queue. A source that is gone, as after a renaming, does
// not count.
func (g *Checker) AddOrigin(ctx context.Context, queue, source string) {
	if !g.Redirected {
		return
	}
	if _, known := g.gone[source]; !known {
		_, err := g.Driver.Depth(ctx, source)
		g.gone[source] = errors.Is(err, broker.ErrMissing)
	}
	if !g.gone[source] {
		g.origins.Add([]string{source}, queue)
	}
}

// target returns the facts about a queue, and gathers them at its first use.
func (g *Checker) target(ctx context.Context, queue string) (*target, error) {
	if g.targets[queue] == nil {
		facts, err := g.gather(ctx, queue)
		if err != nil {
			return nil, err
		}
		g.targets[queue] = &target{Target: facts, kind: g.Move.Kind}
	}
	return g.targets[queue], nil
}

func (g *Checker) gather(ctx context.Context, queue string) (queues.Target, error) {
	return queues.GatherForCopies(ctx, g.Driver, g.Rules, queue, g.ToOrigin)
}

func (g *Checker) source(ctx context.Context, queue string) queues.FailureQueue {
	if g.Describe == nil {
		return queues.FailureQueue{Name: queue, Evidence: queues.EvidenceStated}
	}
	if _, known := g.sources[queue]; !known {
		g.sources[queue] = g.Describe(ctx, queue)
	}
	return g.sources[queue]
}

func (g *Checker) moveTo(t *target) queues.Move {
	m := g.Move
	m.Kind = t.kind
	m.Ours = m.Ours || t.ours
	m.Count = max(t.expected, t.admitted+1)
	m.Size = t.seenBytes / max(t.seen, 1)
	m.Origins = g.origins
	m.Sent = t.admitted
	m.NewFailures = t.failures.count()
	m.FailedAgain = t.failures.found
	return m
}

// targetOf returns the queue whose consumer should get the copy. It has no name for a removal.
func (g *Checker) targetOf(ctx context.Context, m *broker.Stored, a broker.Action) (*target, error) {
	if a.Verb == broker.VerbCopy && a.Target.Queue == "" {
		return g.target(ctx, triage.Source(m))
	}
	return g.target(ctx, a.Target.Queue)
}

// moveWith returns the move so far, with the facts of m.
func (g *Checker) moveWith(ctx context.Context, m *broker.Stored, a broker.Action, t *target) (queues.Move, error) {
	from := g.source(ctx, m.Queue)
	facts := FactsOf(m, a, g.Secrets)
	facts.Growth = g.growth
	facts.Unrecorded = from.Evidence.NeedsRecord() && g.Unrecorded(m)
	if a.Verb == broker.VerbCopy {
		if err := g.lookUp(ctx, m, a, t, &facts); err != nil {
			return queues.Move{}, err
		}
	}
	if g.Redirected {
		if source := triage.Source(m); source != "" {
			g.AddOrigin(ctx, t.Name, source)
		} else { // only its route is known
			g.origins.Add(facts.Origins, t.Name)
		}
	}
	t.ours = t.ours || m.Capture != nil && m.Capture.Reason != "" && slices.Contains(facts.Origins, t.Name)
	t.seen++
	t.seenBytes += int64(len(m.Message.Body)) + facts.Growth
	if t.CountsHeaders {
		t.seenBytes += int64(len(envelope.Append(nil, m)))
	}
	move := g.moveTo(t)
	move.Message = facts
	return move, nil
}

// lookUp adds the facts that only the broker has.
func (g *Checker) lookUp(ctx context.Context, m *broker.Stored, a broker.Action, t *target, facts *queues.Message) error {
	if t.kind == queues.Replay && t.TTL != nil && t.DeadLettersByKey != nil {
		key := cmp.Or(a.Target.Key, t.Name)
		if a.Target.Direct {
			key = t.Name
		}
		facts.NoDeadLetterRoute = len(t.DeadLettersByKey(key)) == 0
	}
	if g.inspect != nil {
		if err := g.inspect(ctx, m, a.Target, facts); err != nil {
			return fmt.Errorf("cannot tell whether a copy for %s is safe: %w", t.Name, err)
		}
	}
	if g.Move.Kind != queues.Replay { // a file says nothing about the queues today
		return nil
	}
	return g.copies.lookUp(ctx, m, t, facts)
}

// Admit is asked before each message moves. It says why this one stays, or returns an error that ends the move.
func (g *Checker) Admit(ctx context.Context, m *broker.Stored, a broker.Action) (refusal string, err error) {
	t, err := g.targetOf(ctx, m, a)
	if err != nil {
		return "", err
	}
	if t.kind == queues.Replay && !g.DryRun && !slices.Contains(g.Move.Accepted, queues.FailingAgain) {
		t.failures.poll(ctx, g.Driver, t, m.Queue, g.Move.Kind == queues.Replay)
		t.failures.confirm(ctx, g.Driver, t, g.recogniseCopies(m, a))
	}
	refusal, err = g.admit(ctx, m, a, t, g.judgeMove)
	if refusal == "" && err == nil {
		t.admitted++
	}
	return refusal, err
}

// AdmitMessage is Admit for a caller that checks the whole move separately, as a plan does at each start.
func (g *Checker) AdmitMessage(ctx context.Context, m *broker.Stored, a broker.Action) (refusal string, err error) {
	t, err := g.targetOf(ctx, m, a)
	if err != nil {
		return "", err
	}
	return g.admit(ctx, m, a, t, func([]queues.Risk) error { return nil })
}

func (g *Checker) admit(ctx context.Context, m *broker.Stored, a broker.Action, t *target, judgeMove func([]queues.Risk) error) (refusal string, err error) {
	move, err := g.moveWith(ctx, m, a, t)
	if err != nil {
		return "", err
	}
	risks := queues.Check(move, g.source(ctx, m.Queue), t.Target)
	risks = append(risks, risksOfLostPlace(m, move, t.Name)...)
	if why := g.judgeMessage(risks); why != "" {
		return why, nil
	}
	if err := judgeMove(risks); err != nil {
		return "", err
	}
	refusal, err = g.room.Take(ctx, move, &t.Target)
	if refusal == "" && err == nil {
		g.copies.add(m, t)
		for _, r := range g.room.TakeHeadroom(move.Message) {
			g.warn(r)
		}
	}
	return refusal, err
}

// countOnly is for a pass that sends nothing. The room that it takes is free again after end.
func (g *Checker) countOnly() (end func()) {
	before := g.room
	g.room = queues.Room{Driver: g.Driver, DryRun: true, Predicts: g.DryRun}
	return func() { g.room = before }
}

// TakeRefusal returns the code that would have ended the move of a dry run since the last call, or "".
func (g *Checker) TakeRefusal() queues.Code {
	code := g.refusal
	g.refusal = ""
	return code
}

func (g *Checker) judgeMessage(risks []queues.Risk) (refusal string) {
	for _, r := range risks {
		switch {
		case !r.OfMessage:
		case r.Level == queues.Refuse:
			return r.String()
		default:
			g.warn(r)
		}
	}
	return ""
}

func (g *Checker) judgeMove(risks []queues.Risk) (refused error) {
	for _, r := range risks {
		stops := r.Level == queues.Refuse || r.Level == queues.Ask && !g.Yes
		switch {
		case r.OfMessage:
		case stops && !g.DryRun && refused == nil:
			refused = &RefusedError{r}
		case r.Level == queues.Refuse && g.DryRun:
			g.refusal = r.Code
			g.warn(r)
		default:
			g.warn(r)
		}
	}
	return refused
}

func (g *Checker) warn(r queues.Risk) {
	key := warning{r.Code, r.Queue, r.Detail + cmp.Or(r.Names...), r.Level == queues.Refuse}
	if g.Warn != nil && r.Level > queues.Info && !g.warned[key] {
		g.warned[key] = true
		g.Warn(r)
	}
}
