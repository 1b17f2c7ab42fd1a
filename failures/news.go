package failures

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cause"
	"github.com/holdfast-mq/holdfast/internal/words"
)

// news is a receipt, a record in an inbox, or a copy that has come back with the number again.
type news struct {
	broker.News
	again int64
}

var fates = map[string]State{
	broker.FateDone.String(): Done, broker.FateDiscard.String(): Done,
	broker.FateDelay.String(): Retrying, broker.FateHold.String(): Retrying,
	broker.FatePark.String(): FailedAgain,
}

// rank orders news, which may come twice and in any order. If one of two copies was processed
// and the other parked, a person has to know of the parked one.
var rank = map[State]int{Retrying: 1, Done: 2, FailedAgain: 3}

// cameBack returns the news that these arrivals are.
func cameBack(t *tx, readings []*reading) (all []news) {
	awaited := sync.OnceValue(func() []string {
		return column[string](t, `SELECT DISTINCT queue FROM {tallies} t JOIN {bins} b ON b.id = t.bin WHERE state IN ('sent', 'no_news') AND n > 0`)
	})
	for _, r := range readings {
		e := &r.entry
		id := e.ReplayID
		if id == "" && e.Library != "" && e.ID != "" && oneOf(e.OriginQueue, awaited()...) {
			id = lostReplayID(t, r)
		}
		if id != "" {
			all = append(all, news{broker.News{Copy: id, Queue: e.OriginQueue, Fate: broker.FatePark.String(), Error: r.failure}, r.seq})
		}
	}
	return all
}

// lostReplayID finds a replay by the id that a library has given the message. dramatiq drops all
// headers when it retries, and a trial would take its failures for silence.
func lostReplayID(t *tx, r *reading) string {
	seqs, _ := lookUp(t, []words.Term{words.Field("id", r.entry.ID)}, r.seq, math.MaxInt32)
	for _, m := range standings(t, seqs[:min(len(seqs), 10)]) {
		if !oneOf(m.state, Sent, NoNews) {
			continue
		}
		if p, err := findPlan(t, m.plan); err == nil && p.sentTo(t, m.seq) == r.entry.OriginQueue {
			return replayID{p.ID, p.Secret, m.seq}.String()
		}
	}
	return ""
}

func (p *plan) sentTo(t *tx, seq int64) (queue string) {
	for _, it := range p.items(t, `seq = $2`, seq) {
		queue = p.Targets[it.target].Queue
	}
	return queue
}

// hear applies news. It drops what is not about a copy that a plan of this store has sent.
func hear(t *tx, all []news) {
	byPlan := map[replayID]map[int64][]news{}
	for _, n := range all {
		if id, ok := parseReplayID(n.Copy); ok && fates[n.Fate] != "" {
			key := replayID{plan: id.plan, secret: id.secret}
			if byPlan[key] == nil {
				byPlan[key] = map[int64][]news{}
			}
			byPlan[key][id.seq] = append(byPlan[key][id.seq], n)
		}
	}
	for id, bySeq := range byPlan {
		if p, err := findPlan(t, id.plan); err == nil && p.Secret == id.secret && p.Kind == Replay {
			p.hear(t, bySeq)
			p.save(t)
		}
	}
}

func (p *plan) hear(t *tx, bySeq map[int64][]news) {
	var seqs []int64
	for seq := range bySeq {
		seqs = append(seqs, seq)
	}
	moves, releases := map[State][]standing{}, map[int]string{}
	for _, it := range pairs(t, p.itemsAt(t, seqs)) {
		if !p.maySent(it) {
			continue
		}
		n := weightiest(bySeq[it.seq], p.Targets[it.target].Queue)
		to := fates[n.Fate]
		if to == "" || rank[to] < rank[it.message.state] {
			continue
		}
		now := it.after(n)
		if p.update(t, it.item, now); to != Done {
			p.Trial.Error = now.note
		}
		it.message.heard = it.hasNews()
		moves[to] = append(moves[to], it.message)
		if n.Release != "" {
			releases[it.target] = clean(n.Release, maxName)
		}
	}
	for to, messages := range moves {
		move(t, messages, to, p)
	}
	for target, release := range releases {
		changeSighting(t, p.Targets[target], func(s *Sighting) { s.Release, s.ReleaseAt = release, t.now })
	}
}

// maySent reports whether the plan has sent the message last, or may have. News can be faster
// than the record of the confirm.
func (p *plan) maySent(it pair) bool {
	flying := it.mark == "" && p.Cursor < it.seq && it.seq <= p.Reserved
	return it.message.plan == p.ID || p.mayTake(it.message) && (flying || it.mark == InDoubt)
}

// weightiest ignores news from other queues: a handler may pass its headers on to new messages.
func weightiest(all []news, queue string) (best news) {
	for _, n := range all {
		if (n.Queue == queue || n.Queue == "") && rank[fates[n.Fate]] >= rank[fates[best.Fate]] {
			best = n
		}
	}
	return best
}

// hasNews reports whether the note is certainly a consumer's error. With a mark, it may explain that instead.
func (i item) hasNews() bool { return i.mark == "" && !oneOf(i.note, "", sentBefore) }

func (i item) after(n news) item {
	if i.again = cmp.Or(n.again, i.again); i.mark == InDoubt {
		i.mark = ""
	}
	if n.Fate == broker.FateDiscard.String() {
		return i.with(i.mark, "its consumer has dropped it: "+cause.Line(n.Error))
	}
	return i.with(i.mark, cause.Line(n.Error))
}

// Sighting is what a server knows about a queue. It looks when a replay to it is ready or on trial.
type Sighting struct {
	// At is zero until it has looked. Trouble says why it has seen nothing.
	At      time.Time `json:"at,omitzero"`
	Trouble string    `json:"trouble,omitempty"`

	// Ready is how many messages wait for the Consumers. Each is -1 if the broker does not say.
	Consumers int `json:"consumers"`
	Ready     int `json:"ready"`

	// EmptyAt is when the queue was last seen with neither messages nor consumers.
	EmptyAt time.Time `json:"empty_at,omitzero"`

	// Detour and Redelivers are as in [broker.Depth].
	Detour     bool          `json:"detour,omitempty"`
	Redelivers time.Duration `json:"redelivers_ns,omitempty"`

	// Limits are the broker's rules that may drop or refuse copies.
	Limits []string `json:"limits,omitempty"`

	// Release is what a consumer ran at ReleaseAt, as its receipt says.
	Release   string    `json:"release,omitempty"`
	ReleaseAt time.Time `json:"release_at,omitzero"`
}

// withSightings returns a copy of the targets with Seen.
func withSightings(t *tx, targets []Target) (seen []Target) {
	var queues []string
	for _, target := range targets {
		queues = append(queues, target.Queue)
	}
	known := map[[2]string]Sighting{}
	for _, target := range records[Target](t, `SELECT record FROM {queues} WHERE queue = ANY($1)`, queues) {
		known[[2]string{target.Broker, target.Queue}] = target.Seen
	}
	for _, target := range targets {
		target.Seen = known[[2]string{target.Broker, target.Queue}]
		seen = append(seen, target)
	}
	return seen
}

func changeSighting(t *tx, of Target, change func(*Sighting)) {
	target := withSightings(t, []Target{{Broker: of.Broker, Queue: of.Queue}})[0]
	change(&target.Seen)
	t.nextID(steps)
	t.Exec(`INSERT INTO {queues} (queue, broker, record) VALUES ($1, $2, $3) ON CONFLICT (queue, broker) DO UPDATE SET record = $3`,
		target.Queue, target.Broker, t.record(target))
}
