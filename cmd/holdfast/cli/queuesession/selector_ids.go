package queuesession

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/triage"
)

// A command with several --id flags acts on the ids that it finds, and only then fails for the others. That way, a
// command that was stopped halfway can simply be run again.

// IsPosition reports whether id is a position in a queue, such as #1.
func IsPosition(id string) bool {
	number, hasPrefix := strings.CutPrefix(id, "#")
	_, err := strconv.Atoi(number)
	return hasPrefix && err == nil
}

// TrackIDs makes the selections of s record which ids they have matched. Copies of s share that record.
func (s *Selector) TrackIDs() { s.foundIDs = map[string]bool{} }

func (s *Selector) recordFound(id string) {
	if s.foundIDs != nil {
		s.foundIDs[id] = true
	}
}

// SelectionOfHeld is [Selector.Selection] for a scan of held messages that the command leaves where they are. An id
// that matches there does not count as found, but [Selector.NotFound] then says that its message is held.
func (s *Selector) SelectionOfHeld() (triage.Selection, error) {
	selection, err := s.Selection()
	if err != nil {
		return selection, err
	}
	s.heldIDs = map[string]bool{}
	selection.Found = func(id string) { s.heldIDs[id] = true }
	return selection, nil
}

// CheckAllFound returns an error that names the ids which have selected no message. It needs [Selector.TrackIDs].
func (s *Selector) CheckAllFound() error {
	if s.Limit > 0 { // The limit may have ended the command before it came to them.
		return nil
	}
	return s.NotFound(slices.DeleteFunc(slices.Clone(s.IDs), func(id string) bool { return s.foundIDs[id] }))
}

// FailForUnmatchedIDs makes a command fail that has otherwise succeeded, if an --id has selected no message. Defer it,
// with a pointer to the command's error. See [Selector.CheckAllFound].
func (s *Selector) FailForUnmatchedIDs(result *error) {
	if *result == nil {
		*result = s.CheckAllFound()
	}
}

// NotFound returns the error for ids that have selected nothing, or nil if there are none. It lists those of held
// messages apart.
func (s *Selector) NotFound(ids []string) (err error) {
	var unknown, held []string
	for _, id := range ids {
		if s.heldIDs[id] {
			held = append(held, id)
		} else {
			unknown = append(unknown, id)
		}
	}
	if len(unknown) > 0 {
		err = NoSuchMessage(unknown)
	}
	if len(held) > 0 {
		err = errors.Join(err, cmdutil.Incomplete("held, and so left alone: "+strings.Join(held, ", ")))
	}
	return err
}

// NoSuchMessage is the error for ids that no message has.
func NoSuchMessage(ids []string) error {
	return cmdutil.Incomplete("no such message: " + strings.Join(ids, ", "))
}
