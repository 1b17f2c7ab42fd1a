package doctorcmd

import (
	"strings"
	"testing"
)

func TestARemedyNamesTheBrokerOfItsCommand(t *testing.T) {
	remedy := []string{"holdfast parked orders"}
	if got := onBroker("bank", remedy); len(got) != 2 || !strings.Contains(got[1], `"bank"`) {
		t.Errorf("on a named broker: %q", got)
	}
	if got := onBroker("", remedy); len(got) != 1 {
		t.Errorf("on the default broker: %q", got)
	}
}
