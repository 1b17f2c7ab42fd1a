// Package cli builds the command tree and checks the flags of every command. Each command family
// has a package below this one, such as movecmd. The tests here run whole command lines.
package cli
