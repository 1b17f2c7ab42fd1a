package embedded

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
)

// maxRecentLines is how many warnings and errors are kept for an error message.
const maxRecentLines = 5

// serverLog is the server's logger. It keeps recent warnings and errors, which alone explain a failed
// start. It forwards the errors of a running server.
type serverLog struct {
	mu     sync.Mutex
	log    *slog.Logger // nil until the server runs
	recent []string
	fatal  string
}

// forwardTo begins to pass errors on to log, which may be nil.
func (v *serverLog) forwardTo(log *slog.Logger) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.log = log
}

// Noticef, Debugf and Tracef drop their lines.
func (*serverLog) Noticef(string, ...any) {}

func (*serverLog) Debugf(string, ...any) {}

func (*serverLog) Tracef(string, ...any) {}

// Warnf keeps the line: it says why a stream was not read.
func (v *serverLog) Warnf(format string, args ...any) { v.remember(format, args) }

// Errorf passes the line on and keeps it.
func (v *serverLog) Errorf(format string, args ...any) { v.logError(format, args) }

// Fatalf does what Errorf does and ends nothing: Start returns the error.
func (v *serverLog) Fatalf(format string, args ...any) {
	line := v.logError(format, args)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.fatal == "" {
		v.fatal = line
	}
}

func (v *serverLog) logError(format string, args []any) string {
	line := v.remember(format, args)
	v.mu.Lock()
	log := v.log
	v.mu.Unlock()
	if log != nil {
		log.Error("embedded broker: " + line)
	}
	return line
}

func (v *serverLog) remember(format string, args []any) string {
	line := strings.TrimSpace(fmt.Sprintf(format, args...))
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.recent) == maxRecentLines {
		v.recent = v.recent[1:]
	}
	v.recent = append(v.recent, line)
	return line
}

func (v *serverLog) fatalLine() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.fatal
}

func (v *serverLog) recentLines() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return strings.Join(v.recent, "; ")
}
