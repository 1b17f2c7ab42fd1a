package queuestate

import (
	"cmp"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// site simulates a queue second by second, with a server that looks at it as it does on RabbitMQ.
type site struct {
	second, ready, consumers, deadLetters int64
	totals, snapshot                      flow.Sample
	held, finished                        int64
	heldIsGuess                           bool
	heldFailed                            *queues.FailedCount
	mainErrors                            map[string]string // by kind, as a read would find them
	partitions                            []partitionLog    // on Kafka
	logStart                              int64             // of the first partition
	behindKey, deletedBehindKey           int64             // there too, and not in its log
	isLedgerFull                          bool
	downUntil                             int64 // serve
	busyUntil                             int64 // the consumer
	maxWait                               time.Duration
	guessed, noAcknowledgements           bool
	phase                                 int64 // of the snapshots
	uncounted                             bool
	trouble                               incident.Trouble
	random                                *rand.Rand

	letters            int64 // in its dead-letter queue
	lettersLimit       int64
	lettersUncounted   bool
	replays            incident.Replays
	isNew, delaysTasks bool
	rules              plainRules

	queue     Queue
	list      incident.List
	status    Status
	announced []string
	firstAt   int64
}

const faultAt = 300

// finish acknowledges up to n messages.
func (s *site) finish(n int64) {
	n = min(n, s.ready)
	s.ready -= n
	s.totals.Delivered += n
	s.finished += n
}

// retry acknowledges a message, whose copy goes behind the backlog.
func (s *site) retry() {
	s.finish(1)
	s.totals.Copies++
	s.ready++
}

func (s *site) now() time.Time { return time.Unix(1_800_000_000+s.second, 0) }

func (s *site) run(seconds int64, act func(*site)) {
	for ; s.second < seconds; s.second++ {
		act(s)
		age := (s.second + s.phase) % 30
		if age == 0 {
			s.snapshot = s.totals
			if !s.noAcknowledgements {
				s.snapshot.Finished = optional.Counted(s.finished)
			}
		}
		if s.second%15 == 0 && s.second >= s.downUntil {
			s.look(s.snapshot, time.Duration(age)*time.Second)
		}
		if s.second%15 == 0 {
			s.rules.sample(s)
		}
	}
}

func (s *site) look(snapshot flow.Sample, age time.Duration) {
	seen := incident.Queue{Ready: s.ready, Consumers: s.consumers, Held: s.held, Totals: &snapshot, TotalsAge: age}
	if s.partitions != nil {
		seen = s.lookAtKafka()
	}
	seen.Guessed = s.guessed
	seen.HeldIsGuess = s.heldIsGuess
	seen.HeldFailed = s.heldFailed
	seen.MaxWait = s.maxWait
	seen.IsNew = s.isNew
	seen.MayHoldDelayedTasks = s.delaysTasks
	seen.DeadLetters = incident.DeadLetters{Complete: true, Counts: []incident.LetterCount{{Place: "dead", Messages: s.letters, Waiting: s.letters}}}
	seen.DeadLetters.Counts[0].IsFull = s.lettersLimit > 0 && s.letters >= s.lettersLimit
	if s.lettersUncounted {
		seen.DeadLetters = incident.DeadLetters{}
	}
	seen.DeadLetters.Replays = s.replays
	if s.uncounted {
		seen.Totals = nil
	}
	if s.trouble != "" {
		seen = incident.Queue{Ready: incident.Unknown, Trouble: s.trouble}
	}
	s.queue.Observe(seen, s.deadLetters, s.now())
	var verdict incident.Verdict
	s.status, verdict = s.queue.Judge(nil, s.now())
	s.list.Observe(incident.Survey{}, []incident.Verdict{verdict}, func(incident.Source) string { return "" }, s.now())
	for _, q := range s.list.Questions(s.now()) {
		s.list.Answer(q, incident.MainError{Title: s.mainErrors[q.Kind]}, s.now())
	}
	for _, e := range s.list.Entries() {
		e.Tell("hook", e.Told["hook"])
		for _, change := range e.Due("hook") {
			e.Tell("hook", change.Told)
			e.NoteNamed(cmp.Or(s.mainErrors[change.Kind], s.mainErrors[incident.Untaken]))
			s.announced = append(s.announced, change.Kind)
			s.firstAt = cmp.Or(s.firstAt, s.second)
		}
	}
}

func eachSeed(t *testing.T, test func(*site)) {
	for seed := range uint64(20) {
		test(&site{consumers: 1, phase: int64(seed * 7), random: rand.New(rand.NewPCG(seed, 0))})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

func (s *site) want(t *testing.T, kinds ...string) {
	t.Helper()
	if !slices.Equal(s.announced, kinds) {
		t.Errorf("after %d s, want %v, got %v: %+v", s.second, kinds, s.announced, s.status)
	}
}

func (s *site) steer(t *testing.T, c Change) {
	t.Helper()
	if _, err := s.queue.Warnings(c); err != nil {
		t.Errorf("after %d s: %v: %+v", s.second, err, s.status)
	}
	s.queue.Apply(c, s.now())
}

// partitionLog has a commit of -1 before the first.
type partitionLog struct{ end, commit int64 }

func (s *site) lookAtKafka() incident.Queue {
	seen := incident.Queue{Consumers: s.consumers, Held: s.held, Totals: &flow.Sample{BehindKey: s.behindKey}}
	var finished int64
	for i, log := range s.partitions {
		p := flow.Partition{Name: "orders/" + strconv.Itoa(i), End: log.end, Backlog: log.end - max(log.commit, 0)}
		if log.commit >= 0 {
			p.Offset = optional.Counted(log.commit)
			p.Finished = p.Offset
			finished += log.commit
		}
		if i == 0 && s.logStart > max(log.commit, 0) {
			p.Offset = optional.Counted(s.logStart)
			p.Backlog = log.end - s.logStart
			if log.commit >= 0 {
				p.Deleted = s.logStart - log.commit
			}
		}
		if i == 0 {
			p.BehindKey, p.IsFull = s.behindKey, s.isLedgerFull
			p.Deleted += s.deletedBehindKey
		}
		seen.Ready += p.Backlog
		seen.Totals.Partitions = append(seen.Totals.Partitions, p)
	}
	seen.Totals.Finished = optional.Counted(finished)
	return seen
}

// restartServe keeps only what the store has.
func (s *site) restartServe(t *testing.T, seconds int64) {
	stored, err := json.Marshal([]any{s.queue.Track, s.list})
	s.queue.Track = Track{}
	s.list = incident.List{}
	if err := errors.Join(err, json.Unmarshal(stored, &[]any{&s.queue.Track, &s.list})); err != nil {
		t.Fatal(err)
	}
	s.downUntil = s.second + seconds
}
