package holdfast

import (
	"errors"
	"fmt"
	"testing"
)

func TestInGroup(t *testing.T) {
	inside, outside := Park(fmt.Errorf("pay: %w", InGroup(errors.New("a"), "bank"))), InGroup(Park(errors.New("b")), "bank")
	_, awaited := unwrapAwait(InGroup(Await(errors.New("c"), nil), "bank"))
	if id := fingerprintOf(inside); id != fingerprintOf(outside) || id != fingerprintOf(awaited) || id == fingerprintOf(InGroup(inside, "mail")) {
		t.Error("the outermost name does not decide the group")
	}
	if kind, _ := verdictOf(outside); kind != kindPark || InGroup(nil, "bank") != nil {
		t.Error("the name has changed the result")
	}
}
