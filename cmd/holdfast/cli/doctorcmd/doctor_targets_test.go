package doctorcmd

import (
	"strings"
	"testing"
)

func TestARemedyNamesTheBrokerOfItsCommand(t *testing.T) {
	remedy := []string{"holdfast parked orders"}
	if got := withBrokerHint("bank", remedy); len(got) != 2 || !strings.Contains(got[1], `"bank"`) {
		t.Errorf("on a named broker: %q", got)
	}
	if got := withBrokerHint("", remedy); len(got) != 1 {
		t.Errorf("on the default broker: %q", got)
	}
}
