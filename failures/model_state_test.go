package failures

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

// model has the rules of one setup. It remembers what the real code has answered, so that it asks each question once.
type model struct {
	setup
	t *testing.T

	settlements map[deliveryFacts]*settlement
	relayings   map[relayMemory]*relayResult
	storeStates []*storeState
	deskByText  map[string]*storeState

	steps []step // of the state at hand
}

func newModel(t *testing.T, s setup) *model {
	return &model{setup: s, t: t, settlements: map[deliveryFacts]*settlement{}, relayings: map[relayMemory]*relayResult{}, deskByText: map[string]*storeState{}}
}

// modelState is one state: all that has become of one message.
type modelState struct {
	copies   [7]brokerCopy // the copies on the broker, sorted, because the model's queues have no order
	store    uint32        // the failure store and its servers, as an index of model.storeStates
	receipts uint64        // on the broker: see receiptBit

	row           outboxRow
	relay, frozen relayMemory // the holder of the lane, and one that has lost it

	faults    uint8
	processed bool // a handler has succeeded, or has discarded the message
}

func (m *model) first() modelState {
	return modelState{store: m.intern(&storeState{}).number}
}

// next returns all steps from a state. They are valid until the next call.
func (m *model) next(w modelState) []step {
	m.steps = m.steps[:0]
	// Nobody else can tell when a copy that is under way takes its next step. If it goes first, the search misses no
	// result and saves most states.
	if i := slices.IndexFunc(w.copies[:], brokerCopy.underWay); i >= 0 {
		m.copySteps(w.without(i), w.copies[i])
		return m.steps
	}
	m.relaySteps(w)
	for i, l := range w.copies {
		if l.place != nowhere && (i == 0 || l != w.copies[i-1]) {
			m.copySteps(w.without(i), l)
		}
	}
	m.storeSteps(w)
	return m.steps
}

func (m *model) may(what string, to modelState) { m.steps = append(m.steps, step{what: what, to: to}) }

// fault spends one of the faults. The search leaves out steps that spend too many.
func (w modelState) fault() modelState {
	w.faults++
	return w
}

func (w modelState) with(l brokerCopy) modelState {
	i := 0
	for w.copies[i].order() > l.order() {
		i++
	}
	if w.copies[len(w.copies)-1].place != nowhere {
		panic("the model has no room for another copy: enlarge world.letters")
	}
	copy(w.copies[i+1:], w.copies[i:])
	w.copies[i] = l
	return w
}

func (w modelState) without(i int) modelState {
	copy(w.copies[i:], w.copies[i+1:])
	w.copies[len(w.copies)-1] = brokerCopy{}
	return w
}

// violation returns the rule that a state breaks. The counters of consumers and relays are checked by their steps.
func (m *model) violation(w *modelState) string {
	d := m.storeStates[w.store]
	if !w.processed && w.copies[0].place == nowhere && w.row.state == rowPublished && !d.waits {
		return "the message is lost"
	}
	for i := range w.copies {
		if wrong := m.overLimit(&w.copies[i]); wrong != "" {
			return wrong
		}
	}
	return cmp.Or(m.rowViolation(w), d.wrong)
}

// atEnd reports whether nothing more happens unless a person acts.
func (m *model) atEnd(w *modelState) bool {
	return w.copies[0].place == nowhere && w.receipts == 0 && m.storeStates[w.store].atRest &&
		oneOf(w.row.state, rowPublished, rowFailed) && w.relay == relayMemory{} && w.frozen == relayMemory{}
}

func (m *model) describe(w *modelState) string {
	parts := []string{"the row is " + string(rowStates[w.row.state])}
	for _, l := range slices.DeleteFunc(slices.Clone(w.copies[:]), func(l brokerCopy) bool { return l.place == nowhere }) {
		parts = append(parts, l.String())
	}
	for i, row := range m.storeStates[w.store].messages {
		parts = append(parts, fmt.Sprintf("stored message %d is %s", i+1, row.state))
	}
	return strings.Join(parts, "; ")
}

var rowStates = []store.State{store.Pending, store.Publishing, store.Published, store.Failed}

// The indexes of rowStates.
const (
	rowPending uint8 = iota
	rowPublishing
	rowPublished
	rowFailed
)
