package main

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
)

// A kind says what a handler meets in a message.
type kind string

const (
	good  kind = "good"
	flaky kind = "flaky" // fails twice, then works
	bad   kind = "bad"   // always fails
	crash kind = "crash" // kills the process that handles it
	slow  kind = "slow"  // its first call outlasts the consumer timeout
)

// innocent reports whether a message of this kind works in the end, and so does not belong in a dead-letter queue.
func (k kind) innocent() bool { return k != bad && k != crash }

// An order is the id of a message, such as order-0042-flaky. Each library's envelope keeps it readable.
type order string

var orderPattern = regexp.MustCompile(`order-\d+-[a-z]+`)

func (o order) kind() kind { return kind(o[strings.LastIndex(string(o), "-")+1:]) }

func newOrder(number int, k kind) order { return order(fmt.Sprintf("order-%04d-%s", number, k)) }

// newOrders makes n orders, of which one in twenty is bad and one in twenty flaky.
// If special is set, three good ones become that kind. They lie far apart, so that each is an event of its own.
func newOrders(n int, special kind, random *rand.Rand) []order {
	var kinds []kind
	for i := range n {
		switch i % 20 {
		case 0:
			kinds = append(kinds, bad)
		case 1:
			kinds = append(kinds, flaky)
		default:
			kinds = append(kinds, good)
		}
	}
	random.Shuffle(n, func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	orders, placed := make([]order, n), 0
	for i, k := range kinds {
		if special != "" && k == good && placed < 3 && i >= (placed+1)*n/5 {
			k = special
			placed++
		}
		orders[i] = newOrder(i, k)
	}
	return orders
}
