package consumecmd

import (
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
)

// withFailedRequests wraps the log, so that it shows the name and the error of a request that has failed. Such a
// request is discarded, and the log usually leaves out the error of a discarded message.
func withFailedRequests(log holdfast.Observer) holdfast.Observer {
	return holdfast.ObserverFunc(func(e holdfast.Event) {
		request, isFailedRequest := errors.AsType[*sidecar.RequestError](e.Err)
		if isFailedRequest && e.Kind == holdfast.EventDiscarded {
			e.Text = fmt.Sprintf("the request %.100q has failed", request.Name)
			if request.Text != "" {
				e.Text += ": " + summarizeTrace(handlerPrefix.ReplaceAllString(request.Text, ""))
			}
		}
		log.Observe(e)
	})
}
