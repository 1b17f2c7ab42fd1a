// Package apirevision lets the command recognise a console that is too old for it. The command would read a field that
// such a console does not send as zero, and so report that nothing has failed or waits.
package apirevision

import (
	"net/http"
	"strconv"
)

// Header is in each response of a console.
const Header = "Holdfast-Api-Revision"

// current must be raised whenever the command begins to rely on a new route, parameter or field.
const current = 3

// Set adds this build's revision to the headers of a response.
func Set(h http.Header) { h.Set(Header, strconv.Itoa(current)) }

// IsRecent reports whether a response comes from a console of this build's revision, or of a later one.
func IsRecent(h http.Header) bool {
	revision, err := strconv.Atoi(h.Get(Header))
	return err == nil && revision >= current
}
