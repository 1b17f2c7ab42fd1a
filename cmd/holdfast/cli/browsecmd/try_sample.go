package browsecmd

import (
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
)

const (
	// maxTryBytes bounds the memory of a sample.
	maxTryBytes = 256 << 20

	// These estimate the memory of the structures around the bytes of a message, and of each header.
	bytesPerMessage = 2 << 10
	bytesPerHeader  = 64
)

var errSampleFull = errors.New("the sample is full")

// trySample keeps in memory the messages that holdfast try is going to send to a service.
type trySample struct {
	*cmdutil.Runtime
	limit   int         // of selected messages, including those that are left out; 0 is no limit
	changes patch.Patch // the edits of --set and the like

	messages []*broker.Stored
	bytes    int  // an estimate of their memory
	hasMore  bool // further messages match, beyond the limit

	editFailures int // messages that are left out because the changes do not fit them
	secrets      int // messages that are left out because the setting sensitive_keys may forbid sending them again
}

// add adds an edited copy of the message that load returns, or counts that message as left out. position counts from 0.
// At the limit, add returns [errSampleFull] and does not call load, which may reveal masked values.
func (s *trySample) add(position int, load func() (*broker.Stored, error)) error {
	if s.limit > 0 && s.selected() == s.limit {
		s.hasMore = true
		return errSampleFull
	}
	m, err := load()
	if err != nil {
		return err
	}
	if s.Hiding().MayBeSecret(m) {
		s.secrets++
		return nil
	}
	if len(s.changes) > 0 {
		if m, err = s.changes.Apply(m, s.Hiding().Rules); err != nil {
			s.addEditFailure(position, err)
			return nil
		}
	}
	s.bytes += estimateMemory(m)
	if s.bytes > maxTryBytes && len(s.messages) > 0 { // A single message may be of any size.
		return cmdutil.Usagef("nothing was tried: these messages need more than %d MiB, so give --limit %d", maxTryBytes>>20, len(s.messages))
	}
	kept := *m
	kept.Message = new(*m.Message)
	kept.Message.Body = slices.Clone(m.Message.Body) // A driver may use its buffer again.
	kept.Position = position
	s.messages = append(s.messages, &kept)
	return nil
}

func estimateMemory(m *broker.Stored) int {
	headersAndProperties := len(envelope.Append(nil, m))
	return len(m.Message.Body) + headersAndProperties + bytesPerMessage + len(m.Message.Headers)*bytesPerHeader
}

// addEditFailure counts a message that the changes do not fit. It says why for the first few.
func (s *trySample) addEditFailure(position int, why error) {
	s.editFailures++
	if s.editFailures <= failures.Samples {
		s.Warnf("#%d is not tried: %v", position+1, why)
	}
}

func (s *trySample) leftOut() int { return s.editFailures + s.secrets }

func (s *trySample) selected() int { return len(s.messages) + s.leftOut() }

// searchLimit is how many messages the next search should return, or 0 for all. It is one more than the sample has room
// for, which shows whether further messages match.
func (s *trySample) searchLimit() int {
	if s.limit == 0 {
		return 0
	}
	return s.limit - s.selected() + 1
}

// checkLeftOut returns an error that counts the messages that were left out, if there are any.
func (s *trySample) checkLeftOut() error {
	var reasons []string
	if s.editFailures > 0 {
		reasons = append(reasons, "the changes do not fit "+textfmt.Count(s.editFailures, "message"))
	}
	if s.secrets > 0 {
		reasons = append(reasons, "left out "+textfmt.Count(s.secrets, "message")+": what may match sensitive_keys is never sent again")
	}
	if reasons == nil {
		return nil
	}
	return cmdutil.Incomplete(strings.Join(reasons, "; "))
}
