//go:build !windows

package editor

const systemEditor = ""

var shellCommand = unixShellCommand
