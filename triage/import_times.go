package triage

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

// unmarshalEntry also takes times that another tool has rewritten, for example with a space for the T.
func unmarshalEntry(line []byte, e *Entry) error {
	err := json.Unmarshal(line, e)
	var fields map[string]json.RawMessage
	if !errors.As(err, new(*time.ParseError)) || json.Unmarshal(line, &fields) != nil {
		return err
	}
	for _, name := range []string{"first_failed_at", "failed_at", "not_before", "timestamp"} {
		var text string
		_ = json.Unmarshal(fields[name], &text) // the last step reports a value that is no string
		if at, ok := timetext.Date(text); ok {
			fields[name] = []byte(`"` + at.Format(time.RFC3339Nano) + `"`)
		}
	}
	if line, err = json.Marshal(fields); err != nil {
		return err
	}
	return json.Unmarshal(line, e)
}
