package queues

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// A move relies on a count for recountInterval, or for recountFactor times as long as the count took, up to a second.
const (
	recountInterval = 250 * time.Millisecond
	recountFactor   = 10
)

// Capacity is a limit above which a broker deletes old messages.
type Capacity struct {
	// Queue and Limit identify it, in words for people.
	Queue, Limit string

	// Cost is how much of it one copy takes. Free counts how much can be added before a needed message is deleted.
	Cost int64
	Free func(context.Context) (int64, error)

	// Rejects says that the broker refuses the copy instead. That loses nothing, so a move leaves it to the broker.
	Rejects bool
}

func (c Capacity) refusal() string {
	if c.Rejects {
		return Limit.Refusef("%s is full, and takes no copies above %s", c.Queue, c.Limit)
	}
	return Risk{Code: Overflow, Level: Refuse, OfMessage: true, Queue: c.Queue, Detail: c.Limit}.String()
}

// Room keeps the copies of one move within their capacities, while others publish too.
type Room struct {
	Driver Counter

	// DryRun says that no copy is sent. A target's length is then left to the check of the whole move.
	DryRun bool

	// Predicts also refuses what the broker would reject. It is for a dry run that no move follows.
	Predicts bool

	uses   map[limitKey]*capacityUse
	copies map[limitKey]int64 // how many copies count against each [Headroom]
}

// limitKey identifies a [Capacity] or a [Headroom].
type limitKey struct{ queue, limit string }

type capacityUse struct {
	// Both are without what the move has taken since.
	atStart, atCount int64

	taken   bool // since the last count
	staleAt time.Time
}

// Take makes room for the copy of move.Message, or says why that message stays.
func (r *Room) Take(ctx context.Context, move Move, to *Target) (refusal string, err error) {
	if r.Predicts && move.Message.Oversized != "" {
		return Limit.Refusef("%s", move.Message.Oversized), nil
	}
	all := r.capacities(move, to)
	// No count includes the copies in flight. So only a paced move may use the room that a service makes meanwhile.
	keepsUp := move.Paced && to.Consumers > 0
	var uses []*capacityUse
	for _, c := range all {
		use, err := r.count(ctx, c)
		if err != nil {
			return "", fmt.Errorf("cannot tell whether %s has room: %w", c.Queue, err)
		}
		fitsNow := use.atCount >= c.Cost
		fitsWithoutService := use.atStart >= c.Cost
		mayRelyOnRoom := keepsUp || fitsWithoutService
		if !fitsNow || !mayRelyOnRoom {
			return c.refusal(), nil
		}
		uses = append(uses, use)
	}
	for i, use := range uses {
		use.atStart -= all[i].Cost
		if !r.DryRun {
			use.atCount -= all[i].Cost
			use.taken = true
		}
	}
	return "", nil
}

// TakeHeadroom counts a copy for which [Room.Take] has made room, and returns a warning for each limit that it may exceed.
func (r *Room) TakeHeadroom(m Message) (risks []Risk) {
	if r.copies == nil {
		r.copies = map[limitKey]int64{}
	}
	for _, room := range m.Headrooms {
		key := limitKey{room.Queue, room.Limit}
		r.copies[key]++
		if r.copies[key] > room.Copies {
			risks = append(risks, Risk{Code: LittleRoom, Level: Note, OfMessage: true, Queue: room.Queue, Detail: room.Limit})
		}
	}
	return risks
}

func (r *Room) capacities(move Move, to *Target) []Capacity {
	all := slices.Concat(move.Message.Capacities, r.lengthOf(to))
	return slices.DeleteFunc(all, func(c Capacity) bool {
		if c.Rejects {
			return !r.Predicts
		}
		return slices.Contains(move.Accepted, Overflow)
	})
}

func (r *Room) lengthOf(to *Target) []Capacity {
	counts := !r.DryRun
	if to.RefusesWhenFull {
		counts = to.Consumers == 0 // a consumer makes room meanwhile
	}
	if !counts || to.MaxLength == nil || to.Ready < 0 {
		return nil
	}
	free := func(ctx context.Context) (int64, error) {
		depth, err := r.Driver.Depth(ctx, to.Name)
		return *to.MaxLength - int64(depth.Messages), err
	}
	return []Capacity{{Queue: to.Name, Limit: to.capacity(), Cost: 1, Free: free, Rejects: to.RefusesWhenFull}}
}

func (r *Room) count(ctx context.Context, c Capacity) (*capacityUse, error) {
	key := limitKey{c.Queue, c.Limit}
	use := r.uses[key]
	if use != nil {
		moveHasFilledIt := use.taken && use.atCount < c.Cost
		switch {
		case moveHasFilledIt:
			wait.Sleep(ctx, recountInterval) // let the copies in flight arrive, so that the next count includes them
		case r.DryRun || time.Now().Before(use.staleAt):
			return use, nil
		}
	}
	began := time.Now()
	free, err := c.Free(ctx)
	if err != nil {
		return nil, err
	}
	validFor := max(recountInterval, recountFactor*time.Since(began))
	counted := &capacityUse{atStart: free, atCount: free, staleAt: time.Now().Add(min(validFor, time.Second))}
	if use != nil {
		counted.atStart = use.atStart
	}
	if r.uses == nil {
		r.uses = map[limitKey]*capacityUse{}
	}
	r.uses[key] = counted
	return counted, nil
}
