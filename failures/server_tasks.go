package failures

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// task identifies a background task. It has a broker if it depends on that, and a queue if it depends on that too.
type task struct {
	name, broker, queue string
	ownDatabase         bool // it asks a database other than the store's
}

func (t task) String() string { return t.name }

type periodicTasks = periodic.Tasks[task]

func (s *Server) currentErrors() (all []TaskError) {
	for t, err := range s.tasks.Failing() {
		failed := TaskError{Err: fmt.Errorf("%s: %w", t.name, err)}
		if !ofDatabase(err) || t.ownDatabase {
			failed.Broker = t.broker
			failed.Queue = t.queue
		}
		all = append(all, failed)
	}
	slices.SortFunc(all, func(a, b TaskError) int { return strings.Compare(a.Err.Error(), b.Err.Error()) })
	return all
}

func ofDatabase(err error) bool { return sqldb.HasClass(err) || errors.Is(err, ErrNoStore) }

// TaskError is the error of a task that a server keeps trying.
type TaskError struct {
	// Broker is empty if the server or its database fails. Queue is empty unless the task is for one queue.
	Broker, Queue string
	Err           error
}

// TaskErrors returns the errors of the tasks that fail now.
func (s *Server) TaskErrors() []TaskError {
	all := s.currentErrors()
	known := slices.ContainsFunc(all, func(e TaskError) bool { return e.Broker == "" })
	if err := s.hangError(); err != nil && !known {
		all = append(all, TaskError{Err: err})
	}
	return all
}

// hangError shows a database that hangs, which gives no error of its own for a long time.
func (s *Server) hangError() error {
	at := s.lastHeartbeat.Load()
	if at == nil || time.Since(*at) <= heartbeatTimeout {
		return nil
	}
	return fmt.Errorf("%w: nothing could be written for %v", store.ErrUnreachable, time.Since(*at).Round(time.Second))
}

// Trouble returns all [Server.TaskErrors] as one error, or nil.
func (s *Server) Trouble() (all error) {
	for _, e := range s.TaskErrors() {
		all = errors.Join(all, e.Err)
	}
	return all
}
