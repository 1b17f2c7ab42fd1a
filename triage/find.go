package triage

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// Find returns the one message that ref names, and does not change it. ref is a capture id (the id in Holdfast's
// failure headers) or at least its first eight characters, a message id, or a position in the queue: #1 is the head.
//
// It returns [ErrNotFound], or an [AmbiguousError] if several messages fit. A crash can leave two copies of one
// message. They count as one, and Find returns the first.
func Find(ctx context.Context, s broker.Sifter, p Place, ref string) (*broker.Stored, error) {
	return find(ctx, s, p, ref, 0 /* not counted yet */)
}

// find is [Find] for a caller that has counted the queue. window works as in [Bounds].
func find(ctx context.Context, s broker.Sifter, p Place, ref string, window int) (*broker.Stored, error) {
	if position, ok := strings.CutPrefix(ref, "#"); ok {
		return findAt(ctx, s, p, position, window)
	}
	if ref == "" {
		return nil, fmt.Errorf("triage: an empty id names no message")
	}
	f := finder{ref: ref, seen: hashesByName{}}
	scanned, err := List(ctx, s, p, ListOptions{Window: window}, f.visit)
	if err != nil {
		return nil, err
	}
	if f.best == nil && scanned.Incomplete != "" {
		return nil, fmt.Errorf("%w: %q in %s, but the search may be incomplete: %s", ErrNotFound, ref, p.Queue, scanned.Incomplete)
	}
	return f.result(p.Queue)
}

// finder collects the messages that ref names during a scan. It prefers an exact match to any number of prefixes.
type finder struct {
	ref   string
	best  *broker.Stored // the first of the messages that match best so far
	match idMatch        // how well those match
	seen  hashesByName   // recognises a second copy of one of them
	names []string       // a name for each of them, but not for second copies
}

func (f *finder) visit(m *broker.Stored) error {
	quality := matchByID(m, f.ref)
	if quality == noMatch || quality < f.match {
		return nil
	}
	if quality > f.match { // forget the worse matches
		f.match = quality
		f.best = nil
		f.names = nil
		clear(f.seen)
	}
	name := Name(m)
	nameWasSeen := f.seen.hasName(m)
	if m.Capture != nil && nameWasSeen && f.seen.hasSameContent(m) {
		return nil // a second copy of the same message
	}
	if m.Capture == nil || nameWasSeen {
		// Different messages may have this name, so the position must tell them apart.
		name = fmt.Sprintf("%s at #%d", name, m.Position+1)
	}
	f.seen.add(m)
	f.names = append(f.names, name)
	if f.best == nil {
		f.best = m
	}
	return nil
}

func (f *finder) result(queue string) (*broker.Stored, error) {
	switch len(f.names) {
	case 0:
		return nil, fmt.Errorf("%w: %q in %s", ErrNotFound, f.ref, queue)
	case 1:
		return f.best, nil
	default:
		return nil, &AmbiguousError{ID: f.ref, Fits: f.names}
	}
}

// findAt returns the message at a position. Positions count from 1, and count all messages of the queue, even if p is
// limited to some sources.
func findAt(ctx context.Context, s broker.Sifter, p Place, position string, window int) (*broker.Stored, error) {
	n, err := strconv.Atoi(position)
	if err != nil || n < 1 {
		return nil, fmt.Errorf("triage: #%s is not a position in a queue: the head is #1", position)
	}
	var found *broker.Stored
	scanned, err := List(ctx, s, Place{Queue: p.Queue}, ListOptions{ScanLimit: n, Window: window}, func(m *broker.Stored) error {
		if m.Position == n-1 {
			found = m
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	// Each part of a large message has a position, but a scan shows the joined message only at that of its first part.
	partsReachPosition := scanned.MoreParts > 0 && scanned.Total+scanned.MoreParts >= n
	if found == nil && partsReachPosition {
		return nil, fmt.Errorf("%w: #%d in %s is a later part of a large message: give the position of its first part", ErrNotFound, n, p.Queue)
	}
	if found == nil {
		return nil, fmt.Errorf("%w: fewer than %d wait in %s", ErrNotFound, n, p.Queue)
	}
	if belongs, _ := p.has(found); !belongs {
		return nil, fmt.Errorf("%w: #%d in %s is not a message of %s", ErrNotFound, n, p.Queue, p.Of)
	}
	return found, nil
}
