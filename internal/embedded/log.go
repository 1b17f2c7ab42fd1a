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

	// storageLimit says that the server has refused a message, because its files have reached their limit.
	storageLimit = regexp.MustCompile(`JetStream file resource limits exceeded for server`)

	// damageWarnings show that messages are lost or out of reach.
	damageWarnings = regexp.MustCompile(`corrupt (record )?state in |corrupt message in |past last stream sequence|Detected unsupported |Error unmarshalling .* unknown field`)

	// skippedConsumer says that the server has started without a consumer, although it could read its metadata. The
	// groups are the stream, the consumer and the reason.
	skippedConsumer = regexp.MustCompile(`^Error adding consumer '[^>]+ > (\S+) > (\S+)': (.*)`)
)

// serverLog is the NATS server's logger. The server reports a failed start only in its log, so serverLog keeps the
// recent warnings and errors for [Start]'s error. Once the server runs, it forwards errors, and warnings of damage, to
// the program's logger.
type serverLog struct {
	storeDir, dir  string // the folder's path as the server has it, and as the user knows it
	onWriteFailure func(reason string)
	onStorageLimit func()

	mu             sync.Mutex
	log            *slog.Logger // nil until the server runs
	recent         []string
	fatal          string   // the first fatal line
	pendingDamage  []string // warnings from the start, which wait until log is set
	firstSkipMatch []string // the submatches of the first line that skippedConsumer matches
}

// forwardTo begins to pass lines on to log.
func (l *serverLog) forwardTo(log *slog.Logger) {
	l.mu.Lock()
	l.log = log
	pendingDamage := l.pendingDamage
	l.mu.Unlock()
	for _, line := range pendingDamage {
		log.Warn("embedded broker: "+line, "folder", l.dir)
	}
}

// Noticef, Debugf and Tracef drop their lines.
func (*serverLog) Noticef(string, ...any) {}

func (*serverLog) Debugf(string, ...any) {}

func (*serverLog) Tracef(string, ...any) {}

// Warnf keeps the line, because it may say why a stream was not read. It forwards only warnings of damage.
func (l *serverLog) Warnf(format string, args ...any) {
	line := l.formatAndKeep(format, args)
	isDamage := damageWarnings.MatchString(line)
	l.mu.Lock()
	log := l.log
	if l.firstSkipMatch == nil {
		l.firstSkipMatch = skippedConsumer.FindStringSubmatch(line)
	}
	if isDamage && log == nil && len(l.pendingDamage) < maxRecentLines {
		l.pendingDamage = append(l.pendingDamage, line)
	}
	l.mu.Unlock()
	if isDamage && log != nil {
		log.Warn("embedded broker: "+line, "folder", l.dir)
	}
}

// Errorf passes the line on and keeps it.
func (l *serverLog) Errorf(format string, args ...any) { l.logError(format, args) }

// Fatalf is like Errorf. It does not end the process: [Start] returns the line as an error.
func (l *serverLog) Fatalf(format string, args ...any) {
	line := l.logError(format, args)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fatal == "" {
		l.fatal = line
	}
}

func (l *serverLog) logError(format string, args []any) string {
	line := l.formatAndKeep(format, args)
	l.mu.Lock()
	log := l.log
	l.mu.Unlock()
	if log != nil {
		log.Error("embedded broker: " + line)
	}
	if writeFailures.MatchString(line) {
		clauses := strings.Split(line, ": ")
		l.onWriteFailure(clauses[len(clauses)-1]) // the root cause, such as "no space left on device"
	}
	if storageLimit.MatchString(line) {
		l.onStorageLimit()
	}
	return line
}

// formatAndKeep formats a line with the user's path for the folder, adds it to the recent ones, and returns it.
func (l *serverLog) formatAndKeep(format string, args []any) string {
	line := strings.TrimSpace(fmt.Sprintf(format, args...))
	line = strings.ReplaceAll(line, l.storeDir, l.dir)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == maxRecentLines {
		l.recent = l.recent[1:]
	}
	l.recent = append(l.recent, line)
	return line
}

func (l *serverLog) fatalLine() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fatal
}

func (l *serverLog) recentLines() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.recent, "; ")
}

// firstSkippedConsumer returns "" as the stream if there is none.
func (l *serverLog) firstSkippedConsumer() (stream, consumer, why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.firstSkipMatch == nil {
		return "", "", ""
	}
	return l.firstSkipMatch[1], l.firstSkipMatch[2], l.firstSkipMatch[3]
}
