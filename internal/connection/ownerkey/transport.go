package ownerkey

import (
	"cmp"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"
)

// Transport is [http.DefaultTransport] for the owner's commands and consumers. It adds the key to a request for an
// address at which one of the user's consoles has saved it, and to no other. It reads the file each time, because a
// consumer outlasts a restart of the console.
type Transport struct {
	Folder string // from [Folder]
}

// savedKey is what the file of one console says. It is zero if there is none.
type savedKey struct {
	console netip.AddrPort
	secret  string
}

// RoundTrip implements [http.RoundTripper].
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	key := t.find(r.URL)
	response, err := key.send(r)
	if err != nil || response.StatusCode != http.StatusForbidden {
		return response, err
	}
	// A console saves its key when it refuses somebody whom it cannot name. It has done nothing else.
	newKey := t.find(r.URL)
	if canRepeat := r.Body == nil || r.GetBody != nil; newKey == key || !canRepeat {
		return response, nil
	}
	_ = response.Body.Close() // nothing was read
	r = r.Clone(r.Context())
	if r.GetBody != nil {
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	return newKey.send(r)
}

func (p savedKey) send(r *http.Request) (*http.Response, error) {
	if p.secret != "" {
		r = r.Clone(r.Context())
		r.Header.Set(Header, p.secret)
		// localhost has two addresses, and another user may listen on the console's port at the other one.
		r.URL.Host = p.console.String()
	}
	return http.DefaultTransport.RoundTrip(r)
}

// find returns the key for the console at u. If localhost has two, it takes the newer, since a killed console leaves its
// file behind.
func (t Transport) find(u *url.URL) (newest savedKey) {
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	if t.Folder == "" || u.Scheme != "http" || err != nil {
		return savedKey{}
	}
	var writtenAt time.Time
	for _, ip := range loopbackAddresses(u.Hostname()) {
		console := netip.AddrPortFrom(ip, uint16(port))
		path := pathOf(t.Folder, console)
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.ModTime().After(writtenAt) {
			newest, writtenAt = savedKey{console, readSecret(path)}, info.ModTime()
		}
	}
	return newest
}

func loopbackAddresses(host string) []netip.Addr {
	if strings.EqualFold(host, "localhost") {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsLoopback() {
		return []netip.Addr{ip.Unmap()}
	}
	return nil
}

// Link is [Key.Link] for the owner's commands. It returns "" if the user has no key for that console.
func (t Transport) Link(consoleURL string) string {
	u, err := url.Parse(consoleURL)
	if err != nil {
		return ""
	}
	key := t.find(u)
	if key.secret == "" {
		return ""
	}
	u.Host = key.console.String() // as in [savedKey.send]
	return link(key.secret, u.String())
}
