package consumecmd

import (
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/cli/sidecar"
)

// withFailedRequests tells the log why a request was discarded. It leaves out the errors of other discarded messages.
func withFailedRequests(log holdfast.Observer) holdfast.Observer {
	return holdfast.ObserverFunc(func(e holdfast.Event) {
		if request, failed := errors.AsType[*sidecar.RequestError](e.Err); failed && e.Kind == holdfast.EventDiscarded {
			e.Text = fmt.Sprintf("the request %.100q has failed", request.Name)
			if request.Text != "" {
				e.Text += ": " + errorLine(handlerPrefix.ReplaceAllString(request.Text, ""))
			}
		}
		log.Observe(e)
	})
}
