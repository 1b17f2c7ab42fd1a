package app

import (
	"github.com/holdfast-mq/holdfast/internal/sensitive"
	"github.com/holdfast-mq/holdfast/internal/settings"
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
