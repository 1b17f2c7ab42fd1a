package app

import (
	"errors"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// ReadSensitiveKeys reads the setting sensitive_keys, for serve and for the sidecar.
func ReadSensitiveKeys(v settings.Value) []string {
	if v.Empty() {
		v.Fail("has no value: list patterns, or leave it out")
	}
	patterns := readTexts(v)
	if _, err := sensitive.Parse(patterns); err != nil {
		v.Fail("cannot be used: %v", err)
		return nil
	}
	return patterns
}

// checkSensitiveKeys lets serve --check find what a server would refuse at its start.
func (c *ServeConfig) checkSensitiveKeys(driver any) error {
	if c.Policy == nil {
		return nil
	}
	return sensitive.Check(c.Policy.SensitiveKeys, driver)
}

// SensitiveKeysIn returns the rule in the content of serve's file. It leaves the file's other mistakes to serve.
func SensitiveKeysIn(file *settings.File, content []byte, driver any) (sensitive.Rule, error) {
	var patterns []string
	err := file.Read(content, settings.Fields{"sensitive_keys": func(v settings.Value) { patterns = readTexts(v) }})
	if errors.Is(err, settings.ErrSyntax) {
		return sensitive.Rule{}, err
	}
	if err := sensitive.Check(patterns, driver); err != nil {
		return sensitive.Rule{}, err
	}
	return sensitive.Parse(patterns)
}

// HidingIn returns hide and sensitive_keys from serve's file, and their mistakes. It leaves the others to serve.
func HidingIn(file *settings.File) (hide failures.Hiding, secrets sensitive.Rule, mistakes error) {
	text, err := settings.Load(file.Name)
	if err != nil {
		return hide, secrets, err
	}
	checked := func(read func(settings.Value)) func(settings.Value) {
		return func(v settings.Value) { mistakes = errors.Join(mistakes, v.Check(read)) }
	}
	var patterns []string
	err = file.Read(text, settings.Fields{
		"hide":           checked(func(v settings.Value) { readHiding(v, &hide) }),
		"sensitive_keys": checked(func(v settings.Value) { patterns = ReadSensitiveKeys(v) }),
	})
	if errors.Is(err, settings.ErrSyntax) || errors.Is(err, settings.ErrEmpty) {
		return hide, secrets, err
	}
	secrets, err = sensitive.Parse(patterns)
	return hide, secrets, errors.Join(mistakes, err)
}
