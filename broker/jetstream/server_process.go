package jetstream

// With an embedded broker, one of the user's own processes runs the NATS server. If that process is paused, gone or out
// of disk, a plain timeout would not tell the user where to look. This file adds that to errors.

import (
	"context"
	"errors"
	"io"
	"net"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Codes with which a server refuses messages while its storage is used up.
const (
	codeAccountFull jetstream.ErrorCode = 10002
	codeServerFull  jetstream.ErrorCode = 10023
)

// serverProcess lets errors name the process that runs an embedded broker. The zero value stands for any other server.
type serverProcess struct{ known optional.ServerProcess }

// serverProcessOf returns the process that has got the latest connection of conf.
func serverProcessOf(conf *Config) serverProcess {
	if finder, ok := conf.InProcess.(optional.ServerProcessFinder); ok {
		return serverProcess{finder.ServerProcess()}
	}
	return serverProcess{}
}

// fullDiskAdvice says what helps a server that could not write. The doctor takes its remedy from these words.
func (p serverProcess) fullDiskAdvice() string {
	if p.known == nil {
		return "its disk was full, and it does not recover by itself: restart nats-server"
	}
	return p.known.String() + ", has a full disk: make room there, and it recovers by itself"
}

// explain adds what is wrong with the process to an error that it may have caused. It returns others as they are.
func (p serverProcess) explain(err error) error {
	if p.known == nil || err == nil {
		return err
	}
	symptom, isSymptom := symptomOf(err)
	if !isSymptom {
		return err
	}
	return optional.WithExplanation(err, p.known, symptom)
}

// problem returns the problem of the embedded server's process that would explain symptom, or nil.
func (p serverProcess) problem(symptom optional.Symptom) error {
	if p.known == nil {
		return nil
	}
	return p.known.Explain(symptom)
}

// symptomOf classifies err, and reports whether the server's process may have caused it.
func symptomOf(err error) (optional.Symptom, bool) {
	socket, isSocket := errors.AsType[*net.OpError](err)
	api, isAPI := errors.AsType[*jetstream.APIError](err)
	switch {
	case isAny(err, errNoResponse, context.DeadlineExceeded, nats.ErrStaleConnection, nats.ErrTimeout), isSocket && socket.Timeout():
		return optional.Silent, true
	case isSocket, isAny(err, io.EOF, io.ErrUnexpectedEOF):
		return optional.Disconnected, true
	case isOutOfStorage(err):
		return optional.OutOfStorage, true
	}
	// A server that stops ends JetStream before its connections.
	unavailable := isAPI && api.Code == 503
	return optional.Unspecific, isAny(err, errNoResponders, nats.ErrNoResponders, nats.ErrConnectionClosed) || unavailable
}

func isOutOfStorage(err error) bool {
	return isCode(err, codeServerFull) || isCode(err, codeAccountFull)
}
