// Package textfmt formats text for people: plurals and numbers, names in shell
// commands that they copy, and JSON that no terminal obeys.
//
// All input is untrusted: a queue may be called orders$(reboot), and a message
// may contain an escape sequence or reverse the writing direction.
package textfmt
