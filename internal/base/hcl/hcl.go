// Package hcl quotes text for Terraform files.
package hcl

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// Quote returns a string literal for s, in which nothing is interpolated.
func Quote(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r == '$' || r == '%' || !unicode.IsPrint(r):
			fmt.Fprintf(&b, `\U%08x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return `"` + b.String() + `"`
}

var notInName = regexp.MustCompile(`^[^A-Za-z_]|[^A-Za-z0-9_-]|^$`)

// Name returns an identifier for s. If it has to change s, it adds a hash, so that a.b and a_b stay apart.
func Name(s string) string {
	if !notInName.MatchString(s) {
		return s
	}
	sum := sha256.Sum256([]byte(s))
	return fmt.Sprintf("%s_%x", notInName.ReplaceAllString(s, "_"), sum[:3])
}
