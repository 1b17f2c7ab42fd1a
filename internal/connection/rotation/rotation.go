// Package rotation follows secrets that change while the process runs.
//
// A command passes URLs around as strings, and compares them to tell servers apart. So a URL keeps the text that
// it had at startup, and this package maps that text to the file that it came from.
package rotation

import (
	"context"
	"net/url"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/credentials"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

var tracked sync.Map // the URL at startup → *source

type source struct {
	read func() (string, error)

	mu   sync.Mutex
	last string
}

// Track records that read returns the current version of a URL.
func Track(original string, read func() (string, error)) {
	if original != "" {
		tracked.Store(original, &source{read: read, last: original})
	}
}

// Tracked reports whether a URL can change.
func Tracked(original string) bool {
	_, found := tracked.Load(original)
	return found
}

// Latest returns the current version of a URL. While its file is missing or half written, that is the last good one.
// The same goes for a file that names other servers: their password must not go to the original ones.
func Latest(original string) string {
	entry, _ := tracked.Load(original)
	s, found := entry.(*source)
	if !found {
		return original
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now, err := s.read(); err == nil && shareServer(original, now) {
		s.last = now
	}
	return s.last
}

func shareServer(a, b string) bool {
	these, _ := address.ParseList(address.Database(a)) // an invalid URL has no servers
	those, _ := address.ParseList(address.Database(b))
	return slices.ContainsFunc(these, func(u *url.URL) bool {
		return slices.ContainsFunc(those, func(v *url.URL) bool { return u.Scheme == v.Scheme && u.Host == v.Host })
	})
}

// Credentials returns a source that takes the login from the latest version of a URL, or nil if the URL cannot change.
func Credentials(original string, loginOf func(url string) (user, password string, err error)) credentials.Source {
	if !Tracked(original) {
		return nil
	}
	return credentials.FromFunc(func(context.Context) (string, string, error) { return loginOf(Latest(original)) })
}
