package embedded

import (
	"crypto/subtle"
	"net/url"

	"github.com/nats-io/nats-server/v2/server"
)

// guard lets in this process, and who can read the folder: the token is in its lock
// file. Other users of the machine reach the same loopback address.
type guard struct{ token string }

// Check implements server.Authentication.
func (g guard) Check(c server.ClientAuthentication) bool {
	if from := c.RemoteAddress(); from != nil && from.Network() == "pipe" {
		return true
	}
	return subtle.ConstantTimeCompare([]byte(c.GetOpts().Token), []byte(g.token)) == 1
}

// login is the address with the token: for a client, and never for a person or a
// log.
func login(address, token string) string {
	u, err := url.Parse(address)
	if address == "" || err != nil {
		return ""
	}
	u.User = url.User(token)
	return u.String()
}
