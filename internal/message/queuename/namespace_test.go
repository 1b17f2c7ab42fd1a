package queuename

import "testing"

func TestNamespaceBefore(t *testing.T) {
	exists := func(queue string) bool { return queue == "new-orders" || queue == "eu-new-orders" }
	for name, want := range map[string]struct {
		namespace string
		is        bool
	}{
		"new-orders": {"", true}, "acme-new-orders": {"acme", true}, "acme-test-new-orders": {"acme-test", true},
		"eu-new-orders": {}, "acme-eu-new-orders": {}, "renew-orders": {}, "-new-orders": {}, "orders": {},
	} {
		if namespace, is := NamespaceBefore(name, "new-orders", exists); namespace != want.namespace || is != want.is {
			t.Errorf("%s: %q, %v", name, namespace, is)
		}
	}
}
