package doctor

import (
	"errors"
	"fmt"
)

// Severity is how bad a finding is. The set is closed.
type Severity int

// The severities.
const (
	// Info is a remark: the system may well be healthy, but somebody should know.
	Info Severity = iota + 1

	// Warning: the system works today, but will fail unless somebody acts.
	Warning

	// Error: messages are being lost, are not processed, or will be at the next
	// failure, restart or deploy.
	Error
)

var severityNames = map[Severity]string{Info: "info", Warning: "warning", Error: "error"}

// String returns info, warning or error.
func (s Severity) String() string { return severityNames[s] }

// ParseSeverity reads what String writes.
func ParseSeverity(text string) (Severity, error) {
	for s, name := range severityNames {
		if name == text {
			return s, nil
		}
	}
	return 0, fmt.Errorf("doctor: a severity is info, warning or error, not %q", text)
}

// MarshalText implements [encoding.TextMarshaler].
func (s Severity) MarshalText() ([]byte, error) {
	if s.String() == "" {
		return nil, errors.New("doctor: not a severity")
	}
	return []byte(s.String()), nil
}

// UnmarshalText implements [encoding.TextUnmarshaler].
func (s *Severity) UnmarshalText(text []byte) (err error) {
	*s, err = ParseSeverity(string(text))
	return err
}

// Finding is one fault of one thing. It carries no payload and no secret.
type Finding struct {
	// ID is the id of the check, such as HF001.
	ID       string   `json:"id"`
	Severity Severity `json:"severity"`

	// Subject names the faulty resource, such as `queue "orders.billing"` or `node "rabbit@a"`. If there are several
	// virtual hosts, it names the virtual host too. ID and Subject identify a finding: a check reports each subject
	// once, and a baseline accepts findings by these two fields.
	Subject string `json:"subject"`

	// Affects lists the RabbitMQ queues that the fault concerns, if Subject is something else, such as their exchange.
	Affects []Head `json:"-"`

	// Summary states the problem in one line, without a full stop.
	Summary string `json:"summary"`

	// Evidence lists the observed numbers and names, the most significant first.
	Evidence []string `json:"evidence,omitempty"`

	// Notice says what the system's users will notice. Usually something does not happen.
	Notice string `json:"notice"`

	// Remedy lists the steps of the fix. A step that is a command contains nothing else.
	Remedy []string `json:"remedy"`

	// Limits states the caveats of the finding.
	Limits string `json:"limits,omitempty"`

	// Runbook names a page, such as poison-message.md. It is empty where Remedy says it all. The pages are in
	// https://github.com/holdfast-mq/holdfast/tree/main/docs/runbooks.
	Runbook string `json:"runbook,omitempty"`
}
