package queuename

import "strings"

// NamespaceBefore reports whether name is queue with a namespace in front, and returns that namespace: eu for eu-orders
// and orders. A namespace is the prefix of the queues that Holdfast creates. If name is queue itself, the namespace is
// "".
//
// It reports false if a queue eu-orders exists, since name then means that queue, and not orders in the namespace eu.
func NamespaceBefore(name, queue string, exists func(queue string) bool) (namespace string, ok bool) {
	if name == queue {
		return "", true
	}
	namespace, ok = strings.CutSuffix(name, "-"+queue)
	if !ok || namespace == "" {
		return "", false
	}
	// A namespace may have hyphens too. So drop one part after another: for acme-eu-orders, this asks about
	// acme-eu-orders and eu-orders.
	for rest := name; rest != queue; _, rest, _ = strings.Cut(rest, "-") {
		if exists(rest) {
			return "", false
		}
	}
	return namespace, true
}
