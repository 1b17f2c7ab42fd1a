package cmdutil

import (
	"context"
	"os"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
)

// This file loads the settings by which Hiding masks messages (see hiding.go). The setting hide names headers and body
// fields to mask, and sensitive_keys selects messages that are secret as a whole.
//
// A rule of sensitive_keys may name a queue. On some brokers, such as SQS and Pub/Sub, failed messages spell that queue
// differently than the rule does. So the rules are "widened" to a queue's other spellings, once a broker or a store can
// supply them.

// hidingRules are the settings hide and sensitive_keys of the file in HOLDFAST_CONFIG, of a failure store, or of both.
type hidingRules struct {
	hide         failures.Hiding
	compiledHide redact.Rules
	secrets      []sensitive.Rule // sensitive_keys, one rule from each source
	isUnreadable bool             // the file has a mistake, so every message is treated as secret
}

// with returns r together with the settings of one more source.
func (r hidingRules) with(hide failures.Hiding, secrets sensitive.Rule) hidingRules {
	r.hide = failures.Hiding{Headers: slices.Concat(r.hide.Headers, hide.Headers), Fields: slices.Concat(r.hide.Fields, hide.Fields)}
	r.compiledHide = redact.New(r.hide.Headers, r.hide.Fields)
	r.secrets = append(slices.Clone(r.secrets), secrets)
	return r
}

// isSecret reports whether m matches sensitive_keys, or is itself marked as secret.
func (r *hidingRules) isSecret(m *broker.Stored) bool {
	return sensitive.IsHidden(m) || slices.ContainsFunc(r.secrets, func(rule sensitive.Rule) bool { return moves.RuleCovers(rule, m) })
}

func (r *hidingRules) mayBeSecret(m *broker.Stored) bool { return r.isUnreadable || r.isSecret(m) }

// view masks m for people. If m is being edited, otherVersions has the message before or after the edit: the error of m
// may quote a hidden value that only such a version has.
func (r *hidingRules) view(m *broker.Stored, otherVersions ...*broker.Message) *masked.Message {
	if r.mayBeSecret(m) {
		return masked.Entirely(m)
	}
	return masked.Of(r.compiledHide, m, otherVersions...)
}

// viewForPrograms masks m for output that programs read. It returns nil, which means no masks, if m is not secret and
// the setting hide is empty.
func (r *hidingRules) viewForPrograms(m *broker.Stored) *masked.Message {
	switch {
	case r.mayBeSecret(m):
		return masked.Entirely(m)
	case r.compiledHide.Empty():
		return nil
	}
	return masked.ByRules(r.compiledHide, m)
}

// Hiding returns the command's [Hiding]. Its first call reads the file in HOLDFAST_CONFIG.
func (r *Runtime) Hiding() *Hiding {
	if r.hiding == nil {
		configured := r.readConfigRules()
		r.hiding = &Hiding{Rules: configured.compiledHide, configRules: configured, printer: &r.Printer}
		r.UsePolicy(r.policy) // sets configAndStoreRules, even if no store is open
	}
	return r.hiding
}

// UsePolicy adds the rules of a failure store that the command has opened to those of [Runtime.Hiding]. Each call also
// widens all rules anew, so it is called again with the same policy when r.widen has changed.
func (r *Runtime) UsePolicy(p failures.Policy) {
	r.policy = p
	if h := r.hiding; h != nil {
		secrets, _ := sensitive.Parse(p.SensitiveKeys) // the store has checked them
		h.configRules = h.configRules.widened(r.widen)
		h.configAndStoreRules = h.configRules.with(p.Hide, secrets).widened(r.widen)
		h.cache = cachedView{}
	}
}

// useBrokerSpellings widens the rules for secret messages by the spellings of queues on b.
func (r *Runtime) useBrokerSpellings(ctx context.Context, b app.Broker) {
	r.widen = func(rule sensitive.Rule) sensitive.Rule { return secretnames.Widen(ctx, rule, b) }
	r.UsePolicy(r.policy)
}

// UseSpellings widens the rule of HOLDFAST_CONFIG by the spellings that a failure store has recorded, which load
// returns. It does nothing if the rules are widened already, as by an open broker. It also does nothing without that
// file, because the store applies its own rule itself.
func (r *Runtime) UseSpellings(load func() (resolve.Table, error)) error {
	if r.widen != nil || r.FlagOrEnv("", ConfigVariables) == "" {
		return nil
	}
	names, err := load() // r.widen is set even if this fails, so a later call does not load again
	r.widen = func(rule sensitive.Rule) sensitive.Rule { return secretnames.WidenByTable(rule, names) }
	r.UsePolicy(r.policy)
	return err
}

// widened returns r with widen applied to each rule for secret messages. widen may be nil.
func (r hidingRules) widened(widen func(sensitive.Rule) sensitive.Rule) hidingRules {
	if widen == nil {
		return r
	}
	r.secrets = slices.Clone(r.secrets)
	for i, rule := range r.secrets {
		r.secrets[i] = widen(rule)
	}
	return r
}

// readConfigRules reads the rules from the file in HOLDFAST_CONFIG.
func (r *Runtime) readConfigRules() hidingRules {
	name := r.FlagOrEnv("", ConfigVariables)
	if name == "" {
		return hidingRules{}
	}
	// A command may read this file several times, and a pipe can be read only once.
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		r.Warnf("HOLDFAST_CONFIG names no regular file, so it hides nothing")
		return hidingRules{}
	}
	hide, secrets, err := app.HidingIn(&settings.File{Name: name, Getenv: r.Getenv})
	if err != nil {
		r.Warnf("all bodies, headers and errors are hidden, because HOLDFAST_CONFIG has a mistake: %v", err)
	}
	return hidingRules{isUnreadable: err != nil}.with(hide, secrets)
}
