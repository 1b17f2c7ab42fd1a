package rabbitmq

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/topology"
)

// names are the names of all that Holdfast declares for one namespace.
type names struct{ topology.Namespace }

func namesOf(ns string) names { return names{topology.Namespace(ns)} }

// replyAddressPrefixes are the prefixes of the reply addresses that the broker makes for one caller: a
// server-named queue, and direct reply-to.
var replyAddressPrefixes = [...]string{"amq.gen-", "amq.rabbitmq.reply-to"}

func isGeneratedReplyAddress(address string) bool {
	return slices.ContainsFunc(replyAddressPrefixes[:], func(start string) bool { return strings.HasPrefix(address, start) })
}
