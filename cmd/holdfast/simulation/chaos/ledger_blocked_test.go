package chaos

import "testing"

// The fault delete-parked waits until the consumers are idle and nothing is missing.
func TestBlockedKeys_are_neither_work_nor_missing_until_their_release(t *testing.T) {
	l := newLedger(false)
	l.setKeysBlocked(true)
	for _, kind := range []messageKind{kindBlocked, kindGood} {
		id := l.add(kind)
		l.confirm(id)
		l.recordKey(id, blockedKeyPrefix+"1")
	}
	l.recordCall("a", []byte(`{"id": 1}`))
	if lost := l.account().Lost.Count; lost != 0 || !l.lastCallTime().IsZero() || l.entries[0].calls != 1 {
		t.Errorf("%d are missing, and the last call was at %v: %v", lost, l.lastCallTime(), &l.entries[0])
	}
	l.setKeysBlocked(false)
	if lost := l.account().Lost.Count; lost != 2 {
		t.Errorf("after the release, %d are missing", lost)
	}
}
