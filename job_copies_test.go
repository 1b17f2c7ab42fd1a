package holdfast

import "testing"

// A copy that happens to be in flight during a poll is not stalled.
func TestStalledCopies(t *testing.T) {
	t.Parallel()
	c := &pendingCopies{}
	c.startPrefetch(1)
	c.begin(1)
	c.poll()
	if stuck, _, full := c.health(); stuck != 0 || full {
		t.Errorf("at the first look %d are stuck, full %v", stuck, full)
	}
	c.poll()
	if stuck, _, full := c.health(); stuck != 1 || !full {
		t.Errorf("at the second look %d are stuck, full %v", stuck, full)
	}
	c.end(1, 0)
	c.poll()
	if stuck, _, _ := c.health(); stuck != 0 {
		t.Errorf("%d are stuck in the end", stuck)
	}
}
