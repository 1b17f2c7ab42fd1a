package app

import (
	"errors"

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
