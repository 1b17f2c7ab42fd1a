package incident

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// Users can mark messages as secret, such as those with passwords. No replay sends a secret message, and its error is
// hidden. So an alarm about such messages must not advise a replay.

var withoutReplay = strings.NewReplacer(
	ReplayAdvice, "Find the cause. They are secret, so nobody can send them again, but held ones return by themselves",
	mayNeedReplay, "",
	theyMayNeedReplay, "",
	theyNeedReplay, "",
)

var replayOfOthers = strings.NewReplacer(ReplayAdvice, "Find the cause, and then replay those that are not secret")

// ForSecrets rewrites what an alarm says about failed messages that are secret.
func ForSecrets(text string) string { return withoutReplay.Replace(text) }

// ForSomeSecrets rewrites what an alarm says about failed messages of which some may be secret.
func ForSomeSecrets(text string) string { return replayOfOthers.Replace(text) }

// IsSecretTitle reports whether a title stands in for the error of secret messages.
func IsSecretTitle(title string) bool { return strings.HasPrefix(title, sensitive.HiddenError) }

// NamedOnlySecrets reports whether each error that the incident has announced was that of secret messages.
func (e *Entry) NamedOnlySecrets() bool {
	return slices.Equal(e.NamedErrors, []string{errorID(sensitive.HiddenError)})
}
