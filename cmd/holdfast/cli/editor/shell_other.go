//go:build !windows

package editor

// systemEditor is the editor for a user who has set neither VISUAL nor EDITOR. Only Windows has one.
const systemEditor = ""

var shellCommand = unixShellCommand
