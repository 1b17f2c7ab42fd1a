package onebug

import "testing"

func TestSecretNamesOnTheEmbeddedBroker(t *testing.T) {
	t.Parallel()
	RunSecretNames(t, SecretNames{Broker: "embedded:" + t.TempDir(), Declared: "invites", Resolved: "invites/invites", Pattern: "?nvites"})
}
