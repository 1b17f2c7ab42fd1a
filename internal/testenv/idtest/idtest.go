// Package idtest checks the ids by which a broker, an inbox or Holdfast drops a message as a duplicate.
package idtest

import "testing"

// Distinct fails the test if two of the ids are equal. The key of each id describes its message, for the error.
func Distinct[ID comparable](t testing.TB, ids map[string]ID) {
	t.Helper()
	seen := map[ID]string{}
	for name, id := range ids {
		if other, taken := seen[id]; taken {
			t.Errorf("%q and %q share an id, so one would be dropped", name, other)
		}
		seen[id] = name
	}
}
