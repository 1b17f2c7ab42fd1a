package embedded

import (
	"crypto/subtle"
	"net/url"

	"github.com/nats-io/nats-server/v2/server"
)

// tokenAuth admits this process, and clients with the token from the folder's lock file. Loopback alone is
// no protection from other users of the machine.
type tokenAuth struct{ token string }

// Check implements server.Authentication.
func (a tokenAuth) Check(c server.ClientAuthentication) bool {
	if from := c.RemoteAddress(); from != nil && from.Network() == "pipe" { // an in-process connection
		return true
	}
	return subtle.ConstantTimeCompare([]byte(c.GetOpts().Token), []byte(a.token)) == 1
}

// urlWithToken returns a URL for clients. Never print or log it.
func urlWithToken(address, token string) string {
	u, err := url.Parse(address)
	if address == "" || err != nil {
		return ""
	}
	u.User = url.User(token)
	return u.String()
}
