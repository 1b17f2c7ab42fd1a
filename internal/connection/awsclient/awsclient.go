// Package awsclient keeps the AWS SDK from cutting off its own responses.
//
// The SDK closes a request's body when the response's headers arrive. Before smithy-go 1.31.2, the body's WriteTo then
// fails. If net/http calls it that late, it closes the connection while the response is being read.
package awsclient

import (
	"io"
	"net/http"
)

// HTTPClient matches the SDK's interface, which only drivers may import.
type HTTPClient interface {
	Do(*http.Request) (*http.Response, error)
}

// Wrap returns a client that hides WriteTo from net/http.
func Wrap(next HTTPClient) HTTPClient { return client{next} }

type client struct{ next HTTPClient }

func (c client) Do(r *http.Request) (*http.Response, error) {
	if r.Body == nil || r.Body == http.NoBody {
		return c.next.Do(r)
	}
	request := *r
	request.Body = struct{ io.ReadCloser }{r.Body}
	return c.next.Do(&request)
}
