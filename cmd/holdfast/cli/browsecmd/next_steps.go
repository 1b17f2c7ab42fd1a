package browsecmd

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// nextStep is a command for the user to paste, with its purpose. Without a command, it is a remark.
type nextStep struct{ text, command string }

func suggestion(purpose, command string) nextStep {
	return nextStep{text: purpose + ":", command: command}
}

func remark(text string) nextStep { return nextStep{text: text} }

// nextSteps end the text of holdfast parked.
type nextSteps struct {
	steps []nextStep
	note  string // replaces the steps where no command can be suggested
}

// print writes the steps to stderr after an empty line, with their commands in one column.
func (n nextSteps) print(r *cmdutil.Runtime) {
	if n.note != "" {
		r.Notef("%s", n.note)
	}
	width := 0
	for _, step := range n.steps {
		if step.command != "" {
			width = max(width, len(step.text))
		}
	}
	if len(n.steps) > 0 {
		r.Notef("")
	}
	for _, step := range n.steps {
		if step.command == "" {
			r.Notef("%s", step.text)
		} else {
			r.Notef("%s  %s", render.Pad(step.text, width), step.command)
		}
	}
}

// commandBuilder completes a suggested command with the flags of parked that it must repeat to find the same messages.
// Its methods take the command's name and own flags as words, and quote the operands for a shell.
type commandBuilder struct {
	namespace string
	noStore   bool

	// allowsSideEffects says that the user has consented to reads with side effects, such as counting towards a delivery
	// limit. The suggested command then need not ask again.
	allowsSideEffects bool

	ownHeaderArgs string // --error-header and the like
}

// newCommandBuilder copies the session's settings as they are now. allowsSideEffects may still change in the session,
// if the user answers a question during the scan.
func newCommandBuilder(session *queuesession.Session) commandBuilder {
	return commandBuilder{
		namespace: session.Runtime.Namespace, noStore: session.Flags.NoStore, allowsSideEffects: session.Reader.AllowsSideEffects,
		ownHeaderArgs: queuesession.OwnHeaderArgs(session.Runtime),
	}
}

// withAllFlags builds a command that finds failed messages as parked does, such as replay.
func (c commandBuilder) withAllFlags(words string, operands ...string) string {
	words += c.ownHeaderArgs
	if c.noStore {
		words += " --no-store"
	}
	return c.withConsent(words, operands...)
}

// withConsent builds a command such as resume, which reads messages but takes neither --no-store nor --error-header and
// the like.
func (c commandBuilder) withConsent(words string, operands ...string) string {
	if c.allowsSideEffects {
		words += " --allow-side-effects"
	}
	return c.withNamespace(words, operands...)
}

// withNamespace builds a command that needs none of the other flags, such as queue.
func (c commandBuilder) withNamespace(words string, operands ...string) string {
	words = "holdfast " + words
	if c.namespace != app.DefaultNamespace {
		words += " --namespace " + textfmt.ShellWord(c.namespace)
	}
	if len(operands) > 0 {
		words += " " + textfmt.ShellOperands(operands...)
	}
	return words
}
