package embedded

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
)

// maxRecentLines is how many warnings and errors are kept for an error message.
const maxRecentLines = 5

// The server reports these only in its log. Tests provoke each kind, so that new wording is noticed.
var (
	// writeFailures are errors after which a stream, or all of JetStream, stores nothing until a restart.
	writeFailures = regexp.MustCompile(`(?i)critical write error|will be DISABLED|disabling JetStream`)

	// damageWarnings show that messages are lost or out of reach.
	damageWarnings = regexp.MustCompile(`corrupt (record )?state in |corrupt message in |past last stream sequence|Detected unsupported |Error unmarshalling .* unknown field`)

	// skippedConsumer is a consumer that the server starts without, although it has read its description.
	skippedConsumer = regexp.MustCompile(`^Error adding consumer '[^>]+ > (\S+) > (\S+)': (.*)`)
)

// serverLog is the server's logger. It keeps recent warnings and errors, which alone explain a failed
// start. It forwards the errors of a running server, and warnings of damage.
type serverLog struct {
	storeDir, dir  string // the server's name for the folder, and the user's
	onWriteFailure func(reason string)

	mu      sync.Mutex
	log     *slog.Logger // nil until the server runs
	recent  []string
	fatal   string
	damage  []string // warnings that wait for log
	skipped []string // the first match of skippedConsumer
}

// forwardTo begins to pass lines on to log.
func (v *serverLog) forwardTo(log *slog.Logger) {
	v.mu.Lock()
	v.log = log
	damage := v.damage
	v.mu.Unlock()
	for _, line := range damage {
		log.Warn("embedded broker: "+line, "folder", v.dir)
	}
}

// Noticef, Debugf and Tracef drop their lines.
func (*serverLog) Noticef(string, ...any) {}

func (*serverLog) Debugf(string, ...any) {}

func (*serverLog) Tracef(string, ...any) {}

// Warnf keeps the line: it says why a stream was not read.
func (v *serverLog) Warnf(format string, args ...any) {
	line := v.remember(format, args)
	isDamage := damageWarnings.MatchString(line)
	v.mu.Lock()
	log := v.log
	if v.skipped == nil {
		v.skipped = skippedConsumer.FindStringSubmatch(line)
	}
	if isDamage && log == nil && len(v.damage) < maxRecentLines {
		v.damage = append(v.damage, line)
	}
	v.mu.Unlock()
	if isDamage && log != nil {
		log.Warn("embedded broker: "+line, "folder", v.dir)
	}
}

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
	if writeFailures.MatchString(line) {
		clauses := strings.Split(line, ": ")
		v.onWriteFailure(clauses[len(clauses)-1])
	}
	return line
}

func (v *serverLog) remember(format string, args []any) string {
	line := strings.TrimSpace(fmt.Sprintf(format, args...))
	line = strings.ReplaceAll(line, v.storeDir, v.dir)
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

// firstSkippedConsumer returns "" as the stream if there is none.
func (v *serverLog) firstSkippedConsumer() (stream, consumer, why string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.skipped == nil {
		return "", "", ""
	}
	return v.skipped[1], v.skipped[2], v.skipped[3]
}
