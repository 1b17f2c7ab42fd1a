package testenv

import (
	"crypto/rand"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// RandomName returns n lower-case letters and digits, at most 26, with which a test makes the names of its queues unique.
//
// Holdfast takes a queue whose name contains a word such as dlq for a dead-letter queue, and treats it differently.
// About one random name in 3,000 has such a word and would fail its test, so RandomName never returns one.
func RandomName(n int) string {
	for {
		name := strings.ToLower(rand.Text()[:n])
		if !queuename.Unmistakable(name) {
			return name
		}
	}
}
