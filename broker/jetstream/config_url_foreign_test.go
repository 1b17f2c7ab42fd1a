package jetstream

import "testing"

func TestAnotherClientsParameterIsIgnoredUnlessItAsksForSecurity(t *testing.T) {
	for query, accepted := range map[string]bool{"name=billing&timeout=5s": true, "tls_ca=ca.pem": false, "credentials=x": false} {
		if _, err := readParams("nats://host?" + query); (err == nil) != accepted {
			t.Errorf("%s: %v", query, err)
		}
	}
}
