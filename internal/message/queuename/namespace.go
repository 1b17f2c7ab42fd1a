package queuename

import "strings"

// NamespaceBefore returns NS if name is NS-QUEUE, and "" if it is QUEUE. It reports false if name, or a longer end of it,
// is another queue: eu-orders then stands for itself, and not for orders in the namespace eu.
func NamespaceBefore(name, queue string, exists func(queue string) bool) (namespace string, is bool) {
	if name == queue {
		return "", true
	}
	namespace, is = strings.CutSuffix(name, "-"+queue)
	if !is || namespace == "" {
		return "", false
	}
	for rest := name; rest != queue; _, rest, _ = strings.Cut(rest, "-") {
		if exists(rest) {
			return "", false
		}
	}
	return namespace, true
}
