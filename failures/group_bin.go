package failures

import "time"

// bin represents the messages of one group that share their source queue, drained queue and reason. Each message refers
// to its bin, so a filter on these things need not read messages.
type bin struct {
	binKey
	id                        int64
	firstAt, lastAt           time.Time // its first and its last failure
	firstRelease, lastRelease string    // the failing service's release at those times
}

type binKey struct {
	group         string
	queueID       int64  // the parked or dead-letter queue from which the store took the messages
	queue, reason string // the source queue, in which they failed, and why they were parked
}

const binColumns = `b.id, b.group_id, b.place, b.queue, b.reason, b.first_at, b.last_at, b.first_release, b.last_release`

func (b *bin) scanTargets() sqlArgs {
	return sqlArgs{&b.id, &b.group, &b.queueID, &b.queue, &b.reason, (*micros)(&b.firstAt), (*micros)(&b.lastAt), &b.firstRelease, &b.lastRelease}
}

// namedBin is a [bin] together with its root group, and the names of its broker and its drained queue.
type namedBin struct {
	bin

	// root is the group to which the bin's group was joined, or that group itself. drainedQueue is the parked or
	// dead-letter queue from which the store took the messages.
	root, broker, drainedQueue string

	madeAt time.Time // only [binsOfGroups] sets it
}

func (b *namedBin) source() Source { return Source{b.broker, b.queue} }

// binsOfGroups returns the bins of some groups, and of the groups that were joined to them. It includes queues that the
// caller may not see.
func binsOfGroups(t *tx, roots ...string) (all []*namedBin) {
	var b namedBin
	t.Each(`SELECT `+binColumns+`, g.root, p.broker, b.made_at FROM {groups} g JOIN {bins} b ON b.group_id = g.id JOIN {places} p ON p.id = b.place
		WHERE g.root = ANY($1)`, sqlArgs{roots}, append(b.scanTargets(), &b.root, &b.broker, (*micros)(&b.madeAt)), func() { all = append(all, new(b)) })
	return all
}
