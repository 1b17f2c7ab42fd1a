package failures

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/envelope"
	"github.com/holdfast-mq/holdfast/internal/expiry"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// batch bounds what one transaction reads or writes. Batches of 100 halve the rate of ingest.
var batch = broker.Batch{Messages: 500, Bytes: 8 << 20, Wait: 200 * time.Millisecond}

// Intake puts the messages of one queue into the store. A [Server] has one for each queue
// that it drains.
type Intake struct {
	db     database
	place  int64
	logger *slog.Logger // nil means the default one

	brokerName, queue string
}

func (in Intake) findPlace(t *tx) int64 {
	return single[int64](t, `SELECT id FROM {places} WHERE broker = $1 AND queue = $2`, in.brokerName, in.queue)
}

// Intake returns the intake for a queue of the broker with this name.
func (s *Store) Intake(ctx context.Context, brokerName, queue string) (Intake, error) {
	in := Intake{db: s.db, brokerName: brokerName, queue: queue}
	err := s.db.write(ctx, "adding a queue", func(t *tx) error {
		if in.place = in.findPlace(t); in.place == 0 {
			in.place = t.nextID("places")
			t.Exec(`INSERT INTO {places} (id, broker, queue, seen_at, trouble) VALUES ($1, $2, $3, 0, '')`, in.place, brokerName, queue)
			byItself.log(t, Event{Action: "queue added", Detail: fmt.Sprintf("%s on %s", queue, brokerName)})
		}
		return nil
	})
	return in, err
}

// Keep commits a batch. It leaves out copies that it certainly has already, and marks those
// that it may have. If you call it again after an error, set Redelivered: the commit may have
// succeeded. It drops, counts and logs messages that match [Policy].SensitiveKeys.
func (in Intake) Keep(ctx context.Context, messages []*broker.Stored) error {
	arrivals := make([]arrival, len(messages))
	var scratch []byte
	for i, m := range messages {
		scratch = envelope.Append(scratch[:0], m)
		arrivals[i] = newArrival(m, slices.Clone(scratch))
	}
	var secrets secretReport
	err := in.db.writeUnder(ctx, lockArrivals, "storing messages", func(t *tx) error {
		if in.findPlace(t) != in.place { // the number may now mean another queue, on another broker
			return errorf(store.ErrSchema, "the failure store was restored or created again while this server ran: restart holdfast serve")
		}
		arrivals, report := dropSecrets(t, arrivals)
		secrets = report
		in.findOvertaken(t, arrivals)
		known, seq := in.known(t, arrivals), t.counters[arrived]
		rows := make([]list, 0, len(arrivals))
		for _, a := range arrivals {
			waiting, twice := known[a.digest]
			twice = twice && a.doubtful()
			if twice && (a.Ref != "" || waiting > 0 && a.hasID()) {
				known[a.digest]--
				continue
			}
			if a.Ref != "" {
				known[a.digest] = 1 // a broker may hand out one copy twice in a batch
			}
			seq++
			rows = append(rows, list{seq, microsOf(t.now), a.mark, in.place, len(a.envelope) + len(a.Message.Body), twice, []byte(a.digest), a.envelope, a.Message.Body})
		}
		t.Insert("messages", []string{"seq", "arrived_at", "mark", "place", "weight", "twice", "digest", "envelope", "body"}, rows)
		t.set(arrived, seq)
		return nil
	})
	if err == nil {
		secrets.log(cmp.Or(in.logger, slog.Default()), in)
	}
	return err
}

// findOvertaken finds first deliveries that another server may have stored as redeliveries, while
// this one was frozen. Without an id, nothing else would show these twins. Marks grow with time, so
// the highest one that was redelivered spares newer messages the search.
func (in Intake) findOvertaken(t *tx, arrivals []arrival) {
	counter := fmt.Sprint("redelivered_", in.place)
	highest, some := t.counters[counter]
	for i, a := range arrivals {
		if a.hasID() {
			continue
		}
		if arrivals[i].overtaken = some && a.mark <= highest; a.Redelivered && !arrivals[i].overtaken {
			highest, some = a.mark, true
		}
	}
	if was, had := t.counters[counter]; some && (!had || was != highest) {
		t.set(counter, highest)
	}
}

// known finds the stored messages that equal a doubtful arrival. It counts, by digest, those
// that nobody has dealt with. Any other may have been replayed and have come back unchanged.
func (in Intake) known(t *tx, arrivals []arrival) map[string]int {
	var marks []int64
	for _, a := range arrivals {
		if a.doubtful() {
			marks = append(marks, a.mark)
		}
	}
	known := map[string]int{}
	if len(marks) > 0 {
		var digest []byte
		var waiting int
		t.Each(`SELECT digest, sum(1 - (SELECT count(*) FROM {states} s WHERE s.seq = m.seq AND s.state <> 'waiting'))
			FROM {messages} m WHERE mark = ANY($1) AND place = $2 GROUP BY digest`,
			list{marks, in.place}, list{&digest, &waiting}, func() { known[string(digest)] = waiting })
	}
	return known
}

type arrival struct {
	*broker.Stored
	envelope []byte
	digest   string

	// mark is the indexed part of the digest. It begins with the time of the failure: with
	// random keys, PostgreSQL logs a whole page for each message.
	mark int64

	overtaken bool
}

func newArrival(m *broker.Stored, envelope []byte) arrival {
	h := sha256.New()
	h.Write(withoutRoute(m, envelope))
	h.Write(m.Message.Body)
	h.Write([]byte(m.Ref))
	digest := h.Sum(nil)[:16]
	return arrival{m, envelope, string(digest), triage.FailedAt(m).Unix()<<31 | int64(binary.BigEndian.Uint32(digest)>>1), false}
}

// withoutRoute is the part of an envelope that every delivery has: the management API may answer for only one.
func withoutRoute(m *broker.Stored, whole []byte) []byte {
	if len(expiry.Route(m.Native)) == 0 {
		return whole
	}
	bare := *m
	bare.Native = expiry.WithRoute(m.Native, nil)
	return envelope.Append(nil, &bare)
}

// doubtful reports whether the store may have seen this very copy.
func (a arrival) doubtful() bool { return a.Redelivered || a.overtaken || a.Ref != "" }

// hasID reports whether equal bytes mean the same message.
func (a arrival) hasID() bool { return a.Capture != nil || a.Message.ID != "" }

// stored is a message as it has arrived.
type stored struct {
	*broker.Stored
	seq, place int64
	weight     int // of envelope and body
	arrived    time.Time
	twice      bool
}

// load returns those of the messages that exist, lowest number first. The caller bounds
// their weight.
func load(t *tx, seqs []int64) []stored {
	all := make([]stored, 0, len(seqs))
	var m stored
	var head, body []byte
	t.Each(`SELECT seq, place, weight, arrived_at, twice, envelope, body FROM {messages} WHERE seq = ANY($1) ORDER BY seq`, list{seqs},
		list{&m.seq, &m.place, &m.weight, (*micros)(&m.arrived), &m.twice, &head, &body}, func() {
			m.Stored = unpack(head, body)
			all = append(all, m)
		})
	return all
}

// unpack does not fail, so that one damaged row stops nobody. Its body can still be exported.
func unpack(head, body []byte) *broker.Stored {
	m, err := envelope.Read(head, body)
	if err != nil {
		return &broker.Stored{Message: &broker.Message{Body: body}, CaptureErr: err}
	}
	return m
}

// loadBatch loads as many of the first messages as fit into a batch, and returns the other numbers.
func loadBatch(t *tx, seqs []int64) (some []stored, rest []int64) {
	n := min(len(seqs), batch.Messages)
	weights := make(map[int64]int, n)
	var seq int64
	var weight int
	t.Each(`SELECT seq, weight FROM {messages} WHERE seq = ANY($1)`, list{seqs[:n]}, list{&seq, &weight}, func() { weights[seq] = weight })
	n = fitting(seqs[:n], func(seq int64) int { return weights[seq] })
	return load(t, seqs[:n]), seqs[n:]
}

// fitting returns how many of the first things fit into a batch, and at least one if there is one.
func fitting[T any](things []T, weight func(T) int) int {
	sum := 0
	for i, thing := range things {
		if sum += weight(thing); i > 0 && sum > batch.Bytes {
			return i
		}
	}
	return len(things)
}

// span returns the numbers after one and up to another, and at most a batch of them.
func span(after, upTo int64) (seqs []int64) {
	for seq := after + 1; seq <= upTo && len(seqs) < batch.Messages; seq++ {
		seqs = append(seqs, seq)
	}
	return seqs
}
