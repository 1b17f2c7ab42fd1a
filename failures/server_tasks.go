package failures

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// task identifies a background task of a server. broker and queue are set if it works on one broker or one queue.
type task struct {
	name, broker, queue string
	usesOtherDatabase   bool // it asks a database other than the store's, such as a consumer's inbox
}

func (t task) String() string { return t.name }

type periodicTasks = periodic.Tasks[task]

// currentErrors returns the errors of the failing tasks. An error of the store's database is not blamed on the task's
// broker or queue.
func (s *Server) currentErrors() (all []TaskError) {
	for t, err := range s.tasks.Failing() {
		failed := TaskError{Err: fmt.Errorf("%s: %w", t.name, err)}
		if !isDatabaseError(err) || t.usesOtherDatabase {
			failed.Broker = t.broker
			failed.Queue = t.queue
		}
		all = append(all, failed)
	}
	slices.SortFunc(all, func(a, b TaskError) int { return strings.Compare(a.Err.Error(), b.Err.Error()) })
	return all
}

func isDatabaseError(err error) bool { return sqldb.HasClass(err) || errors.Is(err, ErrNoStore) }

// TaskError is the error of a task that a server keeps trying.
type TaskError struct {
	// Broker is empty if the server or its database fails. Queue is empty unless the task is for one queue.
	Broker, Queue string
	Err           error
}

// TaskErrors returns the errors of the tasks that fail now.
func (s *Server) TaskErrors() []TaskError {
	all := s.currentErrors()
	serverFails := slices.ContainsFunc(all, func(e TaskError) bool { return e.Broker == "" })
	if err := s.hangError(); err != nil && !serverFails {
		all = append(all, TaskError{Err: err})
	}
	return all
}

// hangError returns an error if no heartbeat has ended for too long. That shows a database that hangs, which gives no
// error of its own for a long time.
func (s *Server) hangError() error {
	at := s.lastHeartbeat.Load()
	if at == nil || time.Since(*at) <= heartbeatTimeout {
		return nil
	}
	return fmt.Errorf("%w: nothing could be written for %v", store.ErrUnreachable, time.Since(*at).Round(time.Second))
}

// Err returns all [Server.TaskErrors] as one error, or nil.
func (s *Server) Err() (all error) {
	for _, e := range s.TaskErrors() {
		all = errors.Join(all, e.Err)
	}
	return all
}
