package doctor

import "testing"

func TestNamesKnowWhatIsOurs(t *testing.T) {
	t.Parallel()
	n := Names{Namespaces: []string{"billing.holdfast"}}
	for name, want := range map[string]Role{
		"billing.holdfast": RoleRoot, "billing.holdfast.return": RoleReturn, "billing.holdfast.unrouted": RoleStrays,
		"billing.holdfast.retry.1000": RoleRung, "billing.holdfast.replay.orders": RoleReplay, "billing.holdfast.parked": RoleParked,
		"orders.parked": RoleParked, "orders.hold": RoleHold, "orders": RoleForeign, "holdfast.replay.orders": RoleForeign,
	} {
		if got := n.Role(name); got != want {
			t.Errorf("%s is %q, not %q", name, got, want)
		}
	}
}
