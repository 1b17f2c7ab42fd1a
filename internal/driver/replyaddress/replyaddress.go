// Package replyaddress knows the reply addresses that RabbitMQ makes for one caller. A reply to those needs no allowance.
package replyaddress

import "strings"

// IsGenerated reports whether address is a server-named queue, or one of direct reply-to.
func IsGenerated(address string) bool {
	return strings.HasPrefix(address, "amq.gen-") || strings.HasPrefix(address, "amq.rabbitmq.reply-to")
}
