package renewal

// The mark is a tag or a label of the parked queue. It lets all replicas of a consumer make one pass a day between them,
// however often they start. And it tells other readers why the queue may seem empty. It has two forms, with times in
// Unix seconds:
//
//	busy-UNTIL-RANDOM   a pass is running; its consumer extends the time, so a crash ends it
//	idle-UNTIL          the next pass is due then

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// MarkName is the name of the tag or label.
const MarkName = "holdfast-renewal"

const (
	busy, idle   = "busy", "idle"
	busyLifetime = time.Minute
)

func busyMark() string {
	return fmt.Sprintf("%s-%d-%.8s", busy, time.Now().Add(busyLifetime).Unix(), strings.ToLower(rand.Text())) // a label has no capitals
}

func idleMark(until time.Time) string { return fmt.Sprintf("%s-%d", idle, until.Unix()) }

// NewQueueMark returns the mark for a queue that is being created, and so needs no pass yet.
func NewQueueMark() string { return idleMark(time.Now().Add(passInterval)) }

// IsRunning reports whether mark says that a consumer may be hiding the queue's messages.
func IsRunning(mark string) bool { return lasts(mark, busy, passInterval) }

func isDue(mark string) bool { return !IsRunning(mark) && !lasts(mark, idle, 2*passInterval) }

// lasts reports whether mark has that form, and its time is still to come. One that is more than longest away comes
// from a wrong clock, and must not stop the renewal.
func lasts(mark, form string, longest time.Duration) bool {
	name, rest, _ := strings.Cut(mark, "-")
	digits, _, _ := strings.Cut(rest, "-")
	seconds, err := strconv.ParseInt(digits, 10, 64)
	left := time.Until(time.Unix(seconds, 0))
	return name == form && err == nil && left > 0 && left <= longest
}
