// Package address parses and prints server URLs that may contain credentials. Parse all such URLs here and
// print only the result of [Show], so that no password is printed, however it was written.
package address

import (
	"errors"
	"net/netip"
	"net/url"
	"strings"
)

// errSplit is the error for a URL with an @ after its host. The cause is nearly always a password with a "/", "?" or
// "#" that was not percent-encoded. A parser then takes the user for the host, and the password for a port and a path.
var errSplit = errors.New("an @ follows the host: percent-encode the reserved characters of the user and the password (/ is %2F, ? is %3F, # is %23), " +
	"and an @ that belongs to a path or a parameter (%40)")

// errMisplaced is the error for a URL with "password=" in its host or its path. Other errors would print that password
// as the name of a server, a database or a virtual host.
var errMisplaced = errors.New("a password is part of the host or the path: put it before the host, as in user:password@host")

// ErrUnreadable is the error for any other URL that cannot be read. None of these errors wraps that of net/url, which
// quotes the URL.
var ErrUnreadable = errors.New("it cannot be read as a URL: percent-encode the reserved characters of the user and the password (% is %25)")

// Parse reads a URL. Its error is [errSplit], [errMisplaced] or [ErrUnreadable] and shows
// nothing of it.
func Parse(raw string) (*url.URL, error) {
	if err := Check(raw); err != nil {
		return nil, err
	}
	u, err := url.Parse(raw)
	if err != nil {
		return nil, ErrUnreadable
	}
	return u, nil
}

// Check returns [errSplit] or [errMisplaced] where Parse would. It is for URLs that another library reads,
// and for those that net/url does not understand, such as sqs:REGION.
func Check(raw string) error {
	if hasAtAfterHost(raw) {
		return errSplit
	}
	hostAndPath, _, _ := strings.Cut(raw[strings.LastIndexByte(raw, '@')+1:], "?")
	if strings.Contains(strings.ToLower(hostAndPath), "password=") {
		return errMisplaced
	}
	return nil
}

// hasAtAfterHost reports whether an @ follows the host.
func hasAtAfterHost(raw string) bool {
	_, rest, _ := strings.Cut(raw, ":")
	if after, ok := strings.CutPrefix(rest, "//"); ok {
		end := strings.IndexAny(after, "/?#")
		if end < 0 {
			return false
		}
		rest = after[end:]
	}
	return strings.Contains(rest, "@")
}

// Show returns the public parts of a URL: its scheme and its host. Even the user, the path or a parameter may be a
// token.
func Show(u *url.URL) string { return u.Scheme + "://" + u.Host }

// Of is [Show] for an unparsed URL, or for the first of a list. If raw is invalid or has no host, Of returns the text
// in otherwise.
func Of(raw, otherwise string) string {
	list, err := ParseList(raw)
	if err != nil || list[0].Host == "" {
		return otherwise
	}
	return Show(list[0])
}

// Loopback reports whether a host, without its port, is this machine. It does
// not ask a resolver: what a name means may change between the check and the use.
func Loopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}
