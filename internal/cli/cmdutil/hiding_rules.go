package cmdutil

import (
	"context"
	"os"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
)

// hidingRules are the settings hide and sensitive_keys of a file, of a store, or of both.
type hidingRules struct {
	hide    failures.Hiding
	values  redact.Rules // of hide
	secrets []sensitive.Rule
	broken  bool // nobody knows what to hide
}

func (r hidingRules) with(hide failures.Hiding, secrets sensitive.Rule) hidingRules {
	r.hide = failures.Hiding{Headers: slices.Concat(r.hide.Headers, hide.Headers), Fields: slices.Concat(r.hide.Fields, hide.Fields)}
	r.values = redact.New(r.hide.Headers, r.hide.Fields)
	r.secrets = append(slices.Clone(r.secrets), secrets)
	return r
}

func (r *hidingRules) isSecret(m *broker.Stored) bool {
	return sensitive.IsHidden(m) || slices.ContainsFunc(r.secrets, func(rule sensitive.Rule) bool { return moves.RuleCovers(rule, m) })
}

func (r *hidingRules) mayBeSecret(m *broker.Stored) bool { return r.broken || r.isSecret(m) }

// view is what people see.
func (r *hidingRules) view(m *broker.Stored, versions ...*broker.Message) *masked.Message {
	if r.mayBeSecret(m) {
		return masked.Entirely(m)
	}
	return masked.Of(r.values, m, versions...)
}

// wholeView is what programs get. It is nil if there are no rules.
func (r *hidingRules) wholeView(m *broker.Stored) *masked.Message {
	switch {
	case r.mayBeSecret(m):
		return masked.Entirely(m)
	case r.values.Empty():
		return nil
	}
	return masked.ByRules(r.values, m)
}

// Hiding reads the configuration at its first call.
func (r *Runtime) Hiding() *Hiding {
	if r.hiding == nil {
		configured := r.configuredHiding()
		r.hiding = &Hiding{Rules: configured.values, configured: configured, printer: &r.Printer}
		r.UsePolicy(r.policy)
	}
	return r.hiding
}

// UsePolicy adds the rules of a store that the command has opened to those of [Runtime.Hiding].
func (r *Runtime) UsePolicy(p failures.Policy) {
	r.policy = p
	if h := r.hiding; h != nil {
		secrets, _ := sensitive.Parse(p.SensitiveKeys) // the store has checked them
		h.configured = h.configured.widened(r.widen)
		h.all = h.configured.with(p.Hide, secrets).widened(r.widen)
		h.last = lastView{}
	}
}

// hideSpellingsOf lets the rules for secrets cover each spelling of their queues on the command's broker.
func (r *Runtime) hideSpellingsOf(ctx context.Context, b app.Broker) {
	r.widen = func(rule sensitive.Rule) sensitive.Rule { return secretnames.Widen(ctx, rule, b) }
	r.UsePolicy(r.policy)
}

// UseSpellings lets the rule of HOLDFAST_CONFIG cover the spellings that a store knows, for a command that opens no
// broker. The store applies its own rule itself, so load is only called if there is such a file.
func (r *Runtime) UseSpellings(load func() (resolve.Table, error)) error {
	if r.widen != nil || r.FlagOrEnv("", ConfigVariables) == "" {
		return nil
	}
	names, err := load()
	r.widen = func(rule sensitive.Rule) sensitive.Rule { return secretnames.WidenByTable(rule, names) }
	r.UsePolicy(r.policy)
	return err
}

// widened returns the same rules if widen is nil, as it is while the command knows no other spellings.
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

func (r *Runtime) configuredHiding() (none hidingRules) {
	name := r.FlagOrEnv("", ConfigVariables)
	if name == "" {
		return none
	}
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		r.Warnf("HOLDFAST_CONFIG names no regular file, so it hides nothing")
		return none
	}
	hide, secrets, err := app.HidingIn(&settings.File{Name: name, Getenv: r.Getenv})
	if err != nil {
		r.Warnf("all bodies, headers and errors are hidden, because HOLDFAST_CONFIG has a mistake: %v", err)
	}
	return hidingRules{broken: err != nil}.with(hide, secrets)
}
