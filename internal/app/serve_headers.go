package app

import (
	"fmt"
	"os"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// readHeaders reads the setting headers, which names the headers in which the user's own code records a failure.
func (c *ServeConfig) readHeaders(v settings.Value) {
	into := func(names *[]string, check func(string) error) func(settings.Value) {
		return func(v settings.Value) {
			for _, entry := range v.List() {
				name := entry.Text()
				if err := check(name); err != nil {
					entry.Fail("cannot be used: %v", err)
					continue
				}
				*names = append(*names, name)
			}
		}
	}
	h := &c.Headers
	v.Fields(settings.Fields{
		"error": into(&h.Error, dlqformat.CheckName), "origin": into(&h.Origin, dlqformat.CheckName),
		"counter": into(&h.Counter, dlqformat.CheckName), "remove": into(&h.Remove, dlqformat.CheckName),
		"payload": into(&h.Payload, dlqformat.CheckPayload),
	})
}

// ConfigIn returns as much of serve's file as another command can read. It ignores mistakes, which serve reports.
func ConfigIn(file *settings.File) *ServeConfig {
	c := &ServeConfig{}
	if info, err := os.Stat(file.Name); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return c
	}
	if content, err := settings.Load(file.Name); err == nil {
		_ = c.Read(file, content)
	}
	return c
}

// formatHeaders returns h as a section of serve's file, or nothing if h is empty.
func formatHeaders(h dlqformat.Custom) string {
	text := formatHeaderList("error", h.Error) + formatHeaderList("origin", h.Origin) +
		formatHeaderList("counter", h.Counter) + formatHeaderList("remove", h.Remove) + formatHeaderList("payload", h.Payload)
	if text == "" {
		return ""
	}
	return "headers:\n" + text
}

func formatHeaderList(key string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	text := "  " + key + ":\n"
	for i, name := range names {
		if !slices.Contains(names[:i], name) {
			text += fmt.Sprintf("    - %q\n", name)
		}
	}
	return text
}
