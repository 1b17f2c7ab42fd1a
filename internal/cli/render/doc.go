// Package render formats text, tables and message details for a terminal.
package render
